"""Write requests: the operations, their validation, and the fingerprints and nonces of retries."""
