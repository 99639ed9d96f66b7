"""The property-graph data model and the pure logic of writes. Nothing here does I/O.

- Values and encodings: ``values``, ``temporal``, ``spatial``, ``ordering``, ``cid``, ``blocks``,
  ``records``, ``car``.
- Requests: ``operations``, ``keyed_operations``, ``validation``, ``point_gate``, ``fingerprints``,
  ``nonces``.
- Writes: ``decompose`` splits an operation into ``parts`` by partition, and ``evaluate`` turns a
  part into key-value writes. ``update_folding``, ``decompose_transaction`` and
  ``evaluate_transaction`` extend this to multi-operation transactions.
- Indexes and constraints: ``indexes``, ``constraints``, ``unique``, ``key_ownership``,
  ``edge_keys``, ``duplicate_edges``, ``derived``.
- Reads: ``entities``, ``read_set``, ``events``.
"""
