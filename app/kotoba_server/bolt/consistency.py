"""Consistency of a Bolt transaction: strong, or causal by its bookmarks.

A causal read sees a snapshot that is no older than its bookmarks and :data:`STALENESS_MS_MAX`. That
is usually a closed snapshot, which takes no message (``coordinator/read/follower_reads.py``). Every
bookmark that a transaction returns covers those that it was given, so a session never goes back.

In write mode the server cannot know whether a later statement will write. Its setting therefore
applies only to read mode, and a transaction that asks for causal reads itself is read-only.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from cluster_core.common.types import Consistency, IsolationLevel, Timestamp
from cluster_core.errors import InvalidRequest
from kotoba_server.bolt.messages import Options
from kotoba_server.gateway.neo4j.bookmarks import session_in
from kotoba_server.gateway.transaction_metadata import isolation_in

__all__ = ["METADATA_KEY", "STALENESS_MS_MAX", "TransactionMode", "mode_of"]

METADATA_KEY: Final = "kotoba.consistency"
"""It has a prefix because the other keys of the metadata belong to the application."""

STALENESS_MS_MAX: Final = 2_000
"""Ten times the usual age of a closed snapshot. A server that is cut off refuses strong reads
after about the same time."""


class TransactionMode(NamedTuple):
    """Access mode, read consistency and isolation level, as the database's API takes them."""

    read_only: bool = False
    session: Timestamp | None = None
    consistency: Consistency = "strong"
    max_staleness_ms: int | None = None
    isolation: IsolationLevel | None = None


def mode_of(options: Options, read_default: str) -> TransactionMode:
    """``read_default`` is the server's level for read mode. Raises InvalidRequest."""
    is_read_mode = options.mode == "r"
    level = read_default if is_read_mode else "strong"
    if options.tx_metadata:
        level = options.tx_metadata.get(METADATA_KEY, level)
    session = session_in(options.bookmarks) if options.bookmarks else None
    isolation = isolation_in(options.tx_metadata)
    if level == "strong":
        return TransactionMode(is_read_mode, session, isolation=isolation)
    if level == "read_your_writes":  # the API's level of that name is strong without a session
        return TransactionMode(True, session, "eventual", STALENESS_MS_MAX)
    raise InvalidRequest(
        f"The transaction metadata {METADATA_KEY} must be 'strong' or 'read_your_writes'"
    )
