"""The structures of a generation: rows, adjacency, properties, indexes and statistics."""
