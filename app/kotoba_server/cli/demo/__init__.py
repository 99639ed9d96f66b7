"""Demo, ``kotoba-cluster demo``: loads Python's standard library as a graph and kills a server."""
