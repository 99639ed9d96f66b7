"""The write path on the server that receives a request.

``writes.py`` admits, validates and places operations, using ``vertex_placement.py`` for new
vertices and ``assembly.py`` for transactions. ``merges.py`` and ``pending_writes.py`` resolve keyed
operations into plain ones. ``delivery.py`` sends the result to the partition leaders, where
:mod:`cluster_core.txn` executes it. ``format1_requests.py`` finds retries from before a migration.
"""
