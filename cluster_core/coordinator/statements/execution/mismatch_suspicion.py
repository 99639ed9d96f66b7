"""Decides when a property is searched for values of another type than a statement compares it with.

The planner's sample of a label costs little, and settles the ordinary cases: it has such a value,
or it has only the right type and the statement has found something. But a sample can be outdated or
miss a rare value. Other cases are therefore searched too, at intervals that double while in vain.
"""

from typing import Final

from cluster_core.common.scheduling.deadlines import now
from cluster_core.coordinator.statements.reads.statistics import Sampler
from cluster_core.cypher.notifications import Mismatch
from cluster_core.graph.model.records import EDGE, VERTEX

__all__ = ["SCANNED_MAX", "MismatchSuspicion"]

SCANNED_MAX: Final = 2_000
"""The entries that a search scans. With an index, that suffices for a label of any size."""
PAUSE_S: Final = (1.0, 60.0)
"""The first and the longest interval."""
PAUSED_MAX: Final = 10_000


class MismatchSuspicion:
    def __init__(self, sampler: Sampler) -> None:
        self._sampler = sampler
        self._pauses: dict[Mismatch, tuple[float, float]] = {}
        """The end and the length of the pause after a search in vain."""

    async def is_due(self, mismatch: Mismatch, *, has_result: bool) -> bool:
        is_of_nodes, labels, key = mismatch.where
        if "\0" in "".join(labels):
            return False
        if has_result and not labels:  # other labels may well use the key in their own way
            return False
        kind, label = VERTEX if is_of_nodes else EDGE, labels[0] if labels else None
        is_paused = mismatch in self._pauses and now() < self._pauses[mismatch][0]
        if (sample := self._sampler.latest(kind, label)) is None:
            if is_paused:  # more labels are in use than the sampler keeps
                return False
            self.note_search(mismatch, is_found=False)
            sample = await self._sampler.of(kind, label)
        if types := sample.types_of(key):
            if not types.isdisjoint(mismatch.types):
                return True
            if has_result or sample.count > SCANNED_MAX:
                return False
        return not is_paused

    def note_search(self, mismatch: Mismatch, *, is_found: bool) -> None:
        _, pause_s = self._pauses.pop(mismatch, (0, 0))
        if len(self._pauses) >= PAUSED_MAX:
            self._pauses.clear()
        if not is_found:
            pause_s = min(max(2 * pause_s, PAUSE_S[0]), PAUSE_S[1])
            self._pauses[mismatch] = now() + pause_s, pause_s
