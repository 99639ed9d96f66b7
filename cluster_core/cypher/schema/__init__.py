"""The meaning of schema commands: indexes, constraints and expiry policies."""
