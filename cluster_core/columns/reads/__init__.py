"""Reads of the column cache: views at a timestamp, traversals and overlays."""
