"""Benchmark of write outages during crashes, restarts and membership changes."""
