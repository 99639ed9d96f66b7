"""Write latency breakdown: the time of each step of a write on three real servers."""
