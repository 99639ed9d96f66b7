"""A shop's graph, the Cypher databases that hold it, and their clients."""
