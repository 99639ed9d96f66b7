"""Benchmarks, by subject. ``python -m benchmarks --help`` lists them."""
