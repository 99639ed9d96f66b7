"""Rebalancing: moves replicas and leaders to where ``topology/placement/`` wants them."""
