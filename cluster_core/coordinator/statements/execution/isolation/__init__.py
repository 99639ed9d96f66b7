"""Isolation levels: how the statements of an explicit transaction see the graph, and commit.

``transactions.py`` has the life of a transaction: its timeout, its streams and its batches. It
leaves snapshots, locks and the commit to one level, which implements ``base.py``.
"""
