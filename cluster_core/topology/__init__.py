"""Cluster topology: the membership and replica placement algorithms."""
