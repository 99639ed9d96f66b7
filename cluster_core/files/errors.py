"""Errors of CSV input. Their messages give the cause; the caller adds the name of the file."""

__all__ = ["BadRecord", "Unreadable", "Unwritable"]


class Unreadable(Exception):
    """A file cannot be opened, or cannot be read any further."""


class Unwritable(Exception):
    """An export file cannot be created or written."""


class BadRecord(Exception):
    """One record is malformed. Reading can continue with the next line."""
