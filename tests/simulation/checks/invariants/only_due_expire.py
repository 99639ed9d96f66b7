"""Invariant: expiry deletes an element only if its last committed value was due.

Each deletion is judged when a replica first shows it, by the simulator's true time and by the
policies that the schedule has set. It therefore applies to runs in which no client deletes.
"""

from itertools import pairwise
from math import inf
from typing import Final

from cluster_core.graph.model.blocks import decode_block
from cluster_core.graph.model.records import record_block
from cluster_core.graph.model.temporal.types import Date, DateTime, LocalDateTime
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import ReplicaView, Views
from tests.simulation.harness.clock import SimClock
from tests.simulation.harness.world import World

__all__ = ["OnlyDueExpire"]

_INTERVAL_S: Final = 0.1
_DAY_MS: Final = 86_400_000
_YEAR_1973_MS: Final = (3 * 365 + 1) * _DAY_MS


class OnlyDueExpire:
    """Checks a world from now on. Policies are on the property ``seen``."""

    def __init__(self, world: World) -> None:
        self.after_ms: dict[str, int] = {}
        """The policies in force, by label or type."""
        self.deleted: set[bytes] = set()
        self.now_ms = SimClock(world.loop).wall_ms
        self._offset_ms = world.config.replication.clock_offset_ms_max
        views, before, due_at = Views(world), world.loop.after_turn, 0.0

        def after_turn() -> None:
            nonlocal due_at
            if before is not None:
                before()
            if world.loop.time() >= due_at:
                due_at = world.loop.time() + _INTERVAL_S
                self.check(views())

        world.loop.after_turn = after_turn

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            for (key, record), (older_key, older) in pairwise(view.table(keys.ENTITY)):
                if not record and key[:-8] == older_key[:-8] and key not in self.deleted:
                    self.deleted.add(key)
                    self._require_due(older)

    def _require_due(self, record: bytes) -> None:
        content = decode_block(record_block(record))
        labels = content.get("labels") or [content.get("label")]
        after_ms = min(self.after_ms.get(label, inf) for label in labels)
        seen = content["properties"].get("seen")
        seen_ms = seen.epoch_ns / 1e6 if isinstance(seen, DateTime) else seen
        if isinstance(seen, LocalDateTime):  # in the zone UTC-12
            seen_ms = (seen.days + 0.5) * _DAY_MS + seen.nanos / 1e6
        if isinstance(seen, Date):
            seen_ms = (seen.days + 1.5) * _DAY_MS
        if type(seen) in (int, float) and seen < _YEAR_1973_MS:
            seen_ms = max(seen, seen * 1000)
        is_due = type(seen_ms) in (int, float) and (
            seen_ms + after_ms <= self.now_ms() + self._offset_ms
        )
        assert is_due, f"{labels} with {seen} was deleted by {self.now_ms()}, and was not due"
