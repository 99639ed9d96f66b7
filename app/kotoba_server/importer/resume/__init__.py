"""Checks before an import is resumed or repeated, so that no row is written twice or skipped."""
