"""Benchmarks of an operator's tasks and settings."""
