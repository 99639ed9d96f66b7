"""Principals and their privileges, and the hashing and redaction of passwords."""
