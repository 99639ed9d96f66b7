"""Budgets that all work on a server shares: memory, file descriptors, and tenants' parts."""
