"""Invariant: the newest version of every key in a dead span is a tombstone, not above ``since``."""

from itertools import pairwise

from cluster_core.common.ports import Engine
from cluster_core.common.types import GroupId
from cluster_core.storage import keys, mvcc
from cluster_core.storage.dead_spans import DeadSpans
from tests.simulation.checks.invariants.view import Life, ReplicaView

__all__ = ["SpanCoherence", "check_spans"]


class SpanCoherence:
    """Rechecks a replica's spans after it has applied entries or its server has learned a span."""

    def __init__(self) -> None:
        self._seen: dict[Life, tuple[int, int]] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        before, self._seen = self._seen, {}
        for view in replicas:
            spans = view.founded.host.record_cache.dead_spans
            state = self._seen[view.life] = (view.applied, spans.learned)
            if spans.count and before.get(view.life) != state and view.replica.failed is None:
                check_spans(spans, view.engine, view.group)


def check_spans(spans: DeadSpans, engine: Engine, group: GroupId) -> None:
    replica = spans._replicas.get(keys.group_prefix(group))
    if replica is None:
        return
    assert replica.begins == [span.begin for span in replica.spans]
    assert all(left.end < right.begin for left, right in pairwise(replica.spans))
    for span in replica.spans:
        assert span.begin <= span.low < span.high <= span.end
        for user_key, written, value in mvcc.scan_newest(engine, span.begin, span.end, dead=True):
            assert not value, f"a span hides the live key {user_key.hex()}"
            assert written <= span.since, f"a span hides the later deletion of {user_key.hex()}"
            assert span.low <= user_key < span.high
