"""Search indexes: vector and full-text search over the properties of nodes or relationships.

Like the column cache, a search index is derived data. Only its definition is replicated; each
server builds the index for the whole graph, so scores need no merging between servers.

- ``structure.py`` is the contract between an index's versioned rows and the library that searches
  them. ``kinds.py`` chooses the implementation.
- ``filters.py`` has the filter properties of a vector index, and ``conditions.py`` their tests.
- ``rows.py`` has the versioned rows, ``saved.py`` their copies on disk, and ``workers.py`` the
  threads. :mod:`cluster_core.coordinator.derived.search` fills them.
"""
