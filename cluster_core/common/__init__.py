"""Shared foundations: types, configuration, I/O ports, the hybrid logical clock and timers."""
