"""Request coordination: runs a client's request on the server that received it.

``read/`` chooses read timestamps, ``write/`` routes writes to partition leaders, ``statements/``
runs Cypher statements, and ``changefeed/`` streams committed changes. ``derived/`` maintains the
column cache, the search indexes and the named graphs.
"""
