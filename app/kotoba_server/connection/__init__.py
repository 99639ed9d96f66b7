"""Connection layer of the commands, which use the public API like any other client."""
