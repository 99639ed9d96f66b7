"""Principals and their privileges, and the hashing of passwords."""
