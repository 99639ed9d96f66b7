"""The record that a graph had another partition count before a switchover or a restore.

Subscribers that divide a change feed by partition would miss changes silently under a new count.
From then on, they must name the count to which their partition numbers refer.
"""

from typing import Final

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.errors import InvalidRequest
from cluster_core.replication.evaluation import Draft, Evaluation

__all__ = ["note_other_count", "require_count"]

_OTHER_COUNT: Final = b"other-partition-count"
"""The name of a state that exists once a database has taken a graph with another count."""


def note_other_count(evaluation: Evaluation, draft: Draft) -> None:
    """Record that clients may know this graph with another partition count."""
    if evaluation.plain(key := evaluation.state_key(_OTHER_COUNT)) is None:
        draft.put(key, b"\1")


def require_count(meta: MetaGroup, count: int, assumed: int | None) -> None:
    """Raise InvalidRequest unless a client's partition numbers are known to be of ``count``."""
    if assumed != count and (assumed is not None or meta.state(_OTHER_COUNT) is not None):
        raise InvalidRequest(
            f"this database has {count} partitions and may have had others: choose among them, "
            f"with partition_count={count}"
        )
