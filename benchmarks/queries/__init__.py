"""Benchmarks of reads: statements, searches and algorithms."""
