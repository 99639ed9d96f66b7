"""Distributed read layer, shared by JSON queries and Cypher: scans, lookups and edge expansion.

- ``plan``, ``results``: logical queries and their rows.
- ``access_path``, ``ranges``, ``predicates``, ``ordering``: index selection, filters and sort keys.
- ``scatter_gather``, ``scans``, ``cursor``: the coordinator side, which distributes ``tasks``.
- ``breadth_first``: the bidirectional search for shortest paths.
- ``local``, ``local_*``, ``task_context``: task execution on the server that has the replica.
"""
