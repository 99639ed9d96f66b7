"""Column cache: the graph in numpy arrays, with MVCC, for the vectorized Cypher operators.

The cache is derived data. It is not replicated, and can be rebuilt at any time. This package has
its data structures and files; :mod:`cluster_core.coordinator.derived.column_cache` fills them.

A *generation* (``generation.py``) is an immutable *base*, the graph at one timestamp, and an
append-only *tail* of later versions. Each vertex and edge has a dense *number* in it. Numbers hold
only within their generation, so they never leave a statement. Number 0 is null.

- ``lifecycle/`` builds and compacts generations, saves them, and decides what stays in memory.
- ``reads/`` reads a generation at one timestamp, also with a transaction's changes laid over it.
- ``tables/`` holds its versions, its adjacency in CSR form, and properties decoded on demand.
- ``files/`` stores it, and loads and evicts its arrays.
- ``shard.py`` says which rows have their properties on this server.
"""
