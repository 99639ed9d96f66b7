"""Baseline benchmark: the throughput of three Python processes that do the minimum work."""
