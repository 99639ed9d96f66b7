"""Benchmarks of writes and transactions."""
