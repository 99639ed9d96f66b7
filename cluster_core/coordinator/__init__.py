"""Request coordination: runs a client's request on the server that received it.

``read/`` chooses read timestamps, ``write/`` routes writes to partition leaders, ``statements/``
runs Cypher statements, and ``changefeed/`` streams committed changes. ``sharding.py`` decides
which servers keep derived data for a partition, and ``gathers.py`` reads properties from them.
"""
