"""Mutants of the record cache (``storage/cache.py``)."""

import pytest

from cluster_core.common.ports import Batch
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.replication.replica import Replica
from cluster_core.storage import cache, keys
from cluster_core.storage.cache import RecordCache
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.cache import IN_CHUNKS, change_what_was_read, replace_what_was_read
from tests.simulation.schedules.statements import commit_after_a_key_changes_hands

__all__ = ["MUTANTS"]

AREA = "Cache"
CHANGES = Everywhere(change_what_was_read, IN_CHUNKS)


def never_invalidates(patch: pytest.MonkeyPatch) -> None:
    """The cache is never invalidated."""
    patch.setattr(RecordCache, "forget", lambda *_: None)


def skips_invalidation_on_resolve(patch: pytest.MonkeyPatch) -> None:
    """Only the keys that a command names are invalidated, not those of a resolved intent."""
    carry_out = Replica._carry_out

    def quietly(self: Replica, batch: Batch, transaction: bytes, commit: Timestamp) -> None:
        with pytest.MonkeyPatch.context() as meanwhile:
            never_invalidates(meanwhile)
            carry_out(self, batch, transaction, commit)

    patch.setattr(Replica, "_carry_out", quietly)


def keeps_incoming_edges(patch: pytest.MonkeyPatch) -> None:
    """An edge write invalidates only its source's adjacency list."""
    patch.delitem(cache._PLACE_ENDS, keys.IN[0])


def keeps_former_key_owners(patch: pytest.MonkeyPatch) -> None:
    """A write of a unique key does not invalidate its cached owner."""
    patch.delitem(cache._PLACE_ENDS, keys.UNIQUE[0])


def serves_any_timestamp_from_cache(patch: pytest.MonkeyPatch) -> None:
    """A cached entry serves reads at any timestamp."""
    patch.setattr(cache, "_serves", lambda *_: True)


def omits_deletions_from_list_timestamp(patch: pytest.MonkeyPatch) -> None:
    """The timestamp of an adjacency list ignores edge deletions."""
    last = cache._last_written
    patch.setattr(cache, "_last_written", lambda pairs: last([one for one in pairs if one[1]]))


def keeps_cache_after_raft_snapshot(patch: pytest.MonkeyPatch) -> None:
    """Cached entries survive the replacement of their replica."""
    begin = RecordCache.begin

    def once(self: RecordCache, group: GroupId) -> None:
        if group not in self._lives:
            begin(self, group)

    patch.setattr(RecordCache, "begin", once)


MUTANTS = [
    Mutant(
        broken=never_invalidates,
        area=AREA,
        rule="a write invalidates the cached vertex",
        scenario=CHANGES,
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=skips_invalidation_on_resolve,
        area=AREA,
        rule="a resolved intent invalidates the cache too",
        scenario=CHANGES,
        checker="schedule",
        message="tells other edges",
        within=3,
    ),
    Mutant(
        broken=keeps_incoming_edges,
        area=AREA,
        rule="an edge write invalidates both adjacency lists",
        scenario=CHANGES,
        checker="schedule",
        message="tells other edges",
        within=3,
    ),
    Mutant(
        broken=keeps_former_key_owners,
        area=AREA,
        rule="a write of a unique key invalidates its cached owner",
        scenario=Everywhere(commit_after_a_key_changes_hands),
        checker="cache coherence",
        within=3,
    ),
    Mutant(
        broken=serves_any_timestamp_from_cache,
        area=AREA,
        rule="a cached entry serves no read below its newest version",
        scenario=CHANGES,
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=omits_deletions_from_list_timestamp,
        area=AREA,
        rule="the deletion of an edge counts as a version of its list",
        scenario=CHANGES,
        checker="cache coherence",
        within=3,
    ),
    Mutant(
        broken=keeps_cache_after_raft_snapshot,
        area=AREA,
        rule="a new replica inherits no cached entries",
        scenario=Everywhere(replace_what_was_read),
        checker="cache coherence",
        within=3,
    ),
]
