"""Benchmark harness: systems under test, data, load generators and meters."""
