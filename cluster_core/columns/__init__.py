"""Column cache: the graph in numpy arrays, with MVCC, for the vectorized Cypher operators.

The cache is derived data. It is not replicated, and can be rebuilt at any time. This package has
its data structures and files; :mod:`cluster_core.coordinator.derived.column_cache` fills them.

A *generation* (``generation.py``) is an immutable *base*, the graph at one timestamp, and an
append-only *tail* of later versions. Each vertex and edge has a dense *number* in it. Numbers hold
only within their generation, so they never leave a statement. Number 0 is null.

- ``builder.py`` turns the records of a snapshot into a base, and ``compaction.py`` a generation.
- ``data_file.py`` stores a generation, ``pages.py`` loads and evicts its arrays, and ``budget.py``
  decides when. ``saved.py`` keeps it across a restart.
- ``table.py`` holds the versions of vertices or of edges, and decides which are visible.
- ``adjacency.py`` holds relationships in compressed sparse row (CSR) form.
- ``properties.py`` decodes property columns on demand, and ``value_index.py`` sorts them.
- ``key_lists.py`` decodes the names of the properties in the same way.
- ``statistics.py`` counts edges for the optimizer, and ``read_log.py`` notes reads for a commit.
- ``shard.py`` says which rows have their properties, and ``foreign.py`` gathers those of the rest.
- ``view.py`` and ``traversal.py`` read a generation at one timestamp.
- ``breadth_first.py`` searches it, and keeps the visited set in a table of ``dense_ids.py``.
- ``scan_order.py`` sorts entities as the store scans them.
"""
