"""The benchmark of loading tables."""
