"""Consistency of a Bolt transaction: strong, or causal by its bookmarks.

A causal read sees a snapshot that is no older than its bookmarks and :data:`STALENESS_MS_MAX`. That
is usually a closed snapshot, which takes no message (``coordinator/read/follower_reads.py``). Every
bookmark that a transaction returns covers those that it was given, so a session never goes back.

In write mode the server cannot know whether a later statement will write. Its setting therefore
applies only to read mode, and a transaction that asks for causal reads itself is read-only.
"""

from typing import Final

from cluster_core.errors import InvalidRequest
from kotoba_server.bolt.messages import Options
from kotoba_server.gateway.neo4j.bookmarks import session_in
from kotoba_server.gateway.transaction_options import CONSISTENCY_KEY, TransactionOptions

__all__ = ["STALENESS_MS_MAX", "options_of"]

STALENESS_MS_MAX: Final = 2_000
"""Ten times the usual age of a closed snapshot. A server that is cut off refuses strong reads
after about the same time."""


def options_of(given: Options, read_default: str) -> TransactionOptions:
    """``read_default`` is the server's level for read mode. Raises InvalidRequest."""
    options = TransactionOptions(
        read_only=given.mode == "r",
        session=session_in(given.bookmarks) if given.bookmarks else None,
        timeout_ms=given.tx_timeout,
        metadata=given.tx_metadata,
        is_implicit=given.tx_type == "IMPLICIT",
    )
    level = read_default if options.read_only else "strong"
    if given.tx_metadata:
        level = given.tx_metadata.get(CONSISTENCY_KEY, level)
    if level == "read_your_writes":  # the API's level of that name is strong without a session
        options.consistency, options.max_staleness_ms = "eventual", STALENESS_MS_MAX
        options.read_only = True
        options.write_advice += f"; one with read_your_writes as its {CONSISTENCY_KEY} only reads"
    elif level != "strong":
        raise InvalidRequest(
            f"The transaction metadata {CONSISTENCY_KEY} must be 'strong' or 'read_your_writes'"
        )
    return options
