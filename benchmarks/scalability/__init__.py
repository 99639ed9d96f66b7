"""Benchmarks of growth in data, servers and databases."""
