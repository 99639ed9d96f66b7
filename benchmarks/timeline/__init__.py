"""The timeline of a write: which microseconds go where, on three real nodes."""
