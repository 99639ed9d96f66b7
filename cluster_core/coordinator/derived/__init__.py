"""Derived data: structures that a server builds from the replicated graph, and can build again.

- ``column_cache.py``, ``search/`` and ``named_graphs.py`` build and advance them.
- ``version_source.py`` and ``version_arrays.py`` read the versions from which they are built.
- ``sharding.py`` decides which servers keep a partition's share, and ``gathers.py`` reads
  properties from those servers.
"""
