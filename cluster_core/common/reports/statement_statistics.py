"""Reports of the statement statistics, merged over the servers."""

from typing import Any

import msgspec

__all__ = ["IndexAdvice", "StatementStatistics", "StatementSummary"]


class StatementSummary(msgspec.Struct, frozen=True, kw_only=True):
    """The totals of all statements with one fingerprint."""

    statement: str
    """The fingerprint: the text with `?` for each literal, and without comments."""
    calls: int
    total_ms: float
    mean_ms: float
    p99_ms: float
    """The 99th percentile, rounded up by at most 9 %."""
    wait_ms: float
    """The part of `total_ms` spent waiting: for a snapshot, a lock, a commit, another server or
    the statement's turn."""
    rows_read: int
    """Stored entries read, by all attempts."""
    rows_returned: int
    retries: int
    """The times that a server ran it again, after a conflict or on a newer snapshot."""
    errors: int
    last_run_at: str
    advice: list[str]
    """Commands that create the indexes and constraints that it lacks, the most useful first."""
    plan: dict[str, Any] | None
    """The plan of its latest run, without values."""


class IndexAdvice(msgspec.Struct, frozen=True, kw_only=True):
    """A missing index, and the work that it would have saved."""

    command: str
    index: str
    """A short name, such as `Person.email`."""
    saved_rows: int
    """The stored entries that would not have been read."""
    saved_ms: float
    """Their share of the statements' time."""
    statements: int
    """The number of fingerprints that lack it."""
    merge_calls: int = 0
    """Above 0 for a uniqueness constraint: the calls that merged by a plain index instead. It saves
    round trips, so `saved_rows` and `saved_ms` are 0."""


class StatementStatistics(msgspec.Struct, frozen=True, kw_only=True):
    """The statements of one database, as far as the client may see them."""

    statements: list[StatementSummary]
    """By descending total time."""
    statement_count: int
    """The number of fingerprints, also of those beyond the limit."""
    total_ms: float
    """The time of all statements."""
    advice: list[IndexAdvice]
    """By descending `saved_rows`."""
    unreachable: list[str]
    """Servers whose figures are missing, because they did not respond."""
