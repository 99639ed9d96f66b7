"""Benchmarks of what clients notice of failures, long work and long runs."""
