"""Servers: their identity, membership and version, and the placement of replicas."""
