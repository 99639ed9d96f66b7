"""Indexes and constraints: their definitions, and the backfills that build them."""
