"""JSON query executor: lookups, traversals and shortest paths on top of
:mod:`cluster_core.scan`.
"""
