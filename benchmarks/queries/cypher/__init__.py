"""Cypher benchmark: everyday statements on a shop's graph, beside Neo4j and other peers.

``shop.py`` generates the graph, and ``statements.py`` has the workload. ``kotoba.py`` and
``peers.py`` drive the databases, ``run.py`` times them, and ``report.py`` prints the results.
"""
