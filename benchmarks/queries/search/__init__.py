"""Search benchmark: vector search, full-text search and graph algorithms on three replicas.

Each is measured beside the bare library that it is built on, in the same run.
"""
