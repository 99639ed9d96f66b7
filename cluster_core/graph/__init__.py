"""The property-graph data model and the pure logic of writes. Nothing here does I/O.

``model/`` has values and their encodings, ``indexes/`` the indexes and constraints, ``requests/``
the write operations, and ``evaluation/`` turns an operation into key-value writes.
"""
