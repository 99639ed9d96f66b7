"""Cypher benchmark: everyday statements on a shop's graph, beside Ladybug and ArcadeDB.

``shop.py`` generates the graph, and ``statements.py`` has the workload. ``kotoba.py`` and
``peers.py`` drive the databases, ``run.py`` times them, and ``report.py`` prints the results.
"""
