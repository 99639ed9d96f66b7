"""Sends planned rows to a cluster: as create or merge operations, or as a bulk load."""
