"""Replica placement: pure functions that decide where replicas and leaders belong."""
