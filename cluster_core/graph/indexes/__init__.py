"""Indexes and constraints: their definitions, and the keys that they derive from an entity."""
