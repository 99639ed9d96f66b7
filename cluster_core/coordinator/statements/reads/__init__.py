"""Reads of a statement: its snapshot, the read set that validates it, and planner statistics."""
