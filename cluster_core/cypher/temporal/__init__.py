"""Temporal values: construction, components and arithmetic. Invalid input raises ValueError."""
