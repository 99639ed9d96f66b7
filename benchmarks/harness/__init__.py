"""What the benchmarks share: systems under test, data, load generators and meters."""
