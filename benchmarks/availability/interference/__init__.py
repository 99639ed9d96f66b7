"""Interference benchmark: the latency of short statements beside long work."""
