"""Benchmarks of real clusters, with etcd for comparison: ``python -m benchmarks``."""
