"""Steady latency: short statements beside long work, and over a long run (``soak``)."""
