"""Mutants of the column cache: completeness, visibility, invalidation, read sets and files."""

import math
from functools import partial
from typing import Any

import pytest

from cluster_core.catalog.divergences import Divergences
from cluster_core.columns import generation
from cluster_core.columns.files.data_file import DataFile
from cluster_core.columns.files.pages import Pages
from cluster_core.columns.generation import Generation
from cluster_core.columns.lifecycle import compaction
from cluster_core.columns.lifecycle.builder import Builder
from cluster_core.columns.lifecycle.saved import SavedGenerations
from cluster_core.columns.reads.read_log import ReadRecorder
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.properties import PropertyColumn
from cluster_core.columns.tables.table import Table
from cluster_core.coordinator.derived import cache_builds
from cluster_core.coordinator.derived.cache_advance import Advancer
from cluster_core.coordinator.derived.cache_upkeep import CacheUpkeep
from cluster_core.coordinator.derived.column_cache import ColumnCache
from cluster_core.coordinator.derived.version_source import (
    ChangeCursor,
    PartitionState,
    VersionSource,
)
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.statements.reads import cached_owners
from cluster_core.replication.locking.intents import StoredIntent
from cluster_core.storage import keys
from cluster_core.storage.save_marks import SaveMarks
from tests.simulation.mutants.hunt import Break, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules import column_cache as schedules
from tests.simulation.schedules import column_files as files

__all__ = ["MUTANTS"]

AREA = "Column cache"


def _nothing(*_: object, **__: object) -> None:
    return None


def _with_reads(patch: pytest.MonkeyPatch, **replaced: Any) -> None:
    """Replace methods of ``Reads``, but only for the version source."""
    create = VersionSource.__init__

    class Careless:
        def __init__(self, reads: Reads) -> None:
            self._reads = reads

        def __getattr__(self, name: str) -> Any:
            if name in replaced:
                return partial(replaced[name], self._reads)
            return getattr(self._reads, name)

    def created(self: VersionSource, router: Any, reads: Reads, timeout_ms: int) -> None:
        create(self, router, Careless(reads), timeout_ms)  # type: ignore[arg-type]

    patch.setattr(VersionSource, "__init__", created)


async def _no_wait(*_: object, **__: object) -> None:
    return None


def caches_a_lagging_replica(patch: pytest.MonkeyPatch) -> None:
    """A partition is read before its replica has applied the read point's index."""
    _with_reads(patch, wait_applied=_no_wait)


def caches_past_intents(patch: pytest.MonkeyPatch) -> None:
    """A partition is read while it has intents at or below the timestamp."""
    _with_reads(patch, settle=_no_wait)


def keeps_the_edges_of_a_hub(patch: pytest.MonkeyPatch) -> None:
    """An advance passes the locks of a chunked deletion, and deletes only what has been logged."""
    patch.setattr(Advancer, "_detach", _no_wait)


def deletes_the_edges_of_a_hub_late(patch: pytest.MonkeyPatch) -> None:
    """They end at the watermark, and not with the hub."""
    detach = Advancer._detach

    async def late(self: Advancer, view: GraphView, hubs: Any, _: int, upto: int) -> None:
        await detach(self, view, hubs, upto, upto)

    patch.setattr(Advancer, "_detach", late)


def passes_the_deletion_of_a_hub(patch: pytest.MonkeyPatch) -> None:
    """The cache also passes the intent that deletes the hub itself."""
    patch.setattr(StoredIntent, "only_holds", property(lambda intent: bool(intent.detach)))


def is_quiet_with_intents(patch: pytest.MonkeyPatch) -> None:
    """A partition counts as quiet although it has intents above the watermark."""
    state = VersionSource._state

    def careless(self: VersionSource, group: int, timestamp: int) -> PartitionState:
        with pytest.MonkeyPatch.context() as meanwhile:
            meanwhile.setattr(self._replica(group).intents, "_intents", {})
            return state(self, group, timestamp)

    patch.setattr(VersionSource, "_state", careless)


def is_quiet_with_later_versions(patch: pytest.MonkeyPatch) -> None:
    """A partition counts as quiet although it has versions above the watermark."""
    state = VersionSource._state
    patch.setattr(
        VersionSource, "_state", lambda self, group, _: state(self, group, keys.TIMESTAMP_MAX - 1)
    )


def caches_without_a_snapshot(patch: pytest.MonkeyPatch) -> None:
    """The cache serves a read that skips intents."""
    reach = ColumnCache._reach

    async def counted(self: ColumnCache, *asked: Any, **how: Any) -> Generation | None:
        self._metrics.hits += 1
        return await reach(self, *asked, **how)

    patch.setattr(ColumnCache, "at", counted)


def serves_below_the_floor(patch: pytest.MonkeyPatch) -> None:
    """A generation serves timestamps before that of its base."""
    create = Generation.__init__

    def bottomless(self: Generation, *given: Any) -> None:
        create(self, *given)
        self.floor = 0  # type: ignore[misc]

    patch.setattr(Generation, "__init__", bottomless)


def sees_later_versions(patch: pytest.MonkeyPatch) -> None:
    """A reader sees the newest version of an entity, whatever its timestamp."""
    rows_at = Table.rows_at
    patch.setattr(Table, "rows_at", lambda self, numbers, _: rows_at(self, numbers, 2**63 - 1))


def sees_later_entities(patch: pytest.MonkeyPatch) -> None:
    """A reader sees entities that were created after its timestamp."""
    append = Table.append

    def backdated(self: Table, number: int, id: int, begin: int, *rest: Any) -> int:
        return append(self, number, id, begin if number else 0, *rest)

    patch.setattr(Table, "append", backdated)


def reads_collected_changes(patch: pytest.MonkeyPatch) -> None:
    """The change log is read from below the GC threshold."""
    patch.setattr(
        VersionSource,
        "_require_history",
        lambda self, partition, asked: self._reads.require_history(
            partition, asked.point.timestamp
        ),
    )


def outlives_a_mode(patch: pytest.MonkeyPatch) -> None:
    """A generation is kept when the mode changes."""
    patch.setattr(ColumnCache, "valid", lambda self: self._current)
    patch.setattr(ChangeCursor, "is_continued_by", lambda *_: True)


def outlives_a_divergence(patch: pytest.MonkeyPatch) -> None:
    """A generation is kept when a replica turns out to have diverged."""
    create = ColumnCache.__init__

    def timeless(self: ColumnCache, *given: Any) -> None:
        create(self, *given)
        self._epoch = lambda: 0

    patch.setattr(ColumnCache, "__init__", timeless)


def outlives_a_local_divergence(patch: pytest.MonkeyPatch) -> None:
    """The same when the replica is a local one."""
    outlives_a_divergence(patch)


def knows_edges_by_id(patch: pytest.MonkeyPatch) -> None:
    """An edge is identified by its id alone, without its source."""
    edge = Generation._edge

    def by_id(self: Generation, id: int, kind: int, source: int, target: int) -> int:
        source = next((known for it, known in self._new_edges if it == id), source)
        return edge(self, id, kind, source, target)

    patch.setattr(Generation, "_edge", by_id)


def revives_an_edge(patch: pytest.MonkeyPatch) -> None:
    """An edge with the id of a deleted one becomes its next version."""
    patch.setattr(Table, "is_deleted", lambda *_: False)


def trusts_its_files(patch: pytest.MonkeyPatch) -> None:
    """Extents of the cache's data file are used without checking their checksums."""
    patch.setattr(DataFile, "_verified", lambda _, extent, read: read.ljust(extent.size, b"\0"))


def evicts_the_tail(patch: pytest.MonkeyPatch) -> None:
    """Evicting the last chunk of the base also releases the rows of the tail behind it."""
    release = Pages._release

    def to_the_end(self: Pages, rows: slice) -> None:
        is_last = rows.stop == self._base_end
        release(self, slice(rows.start, len(self.arrays[0])) if is_last else rows)

    patch.setattr(Pages, "_release", to_the_end)


def reads_absent_chunks(patch: pytest.MonkeyPatch) -> None:
    """The rows of a column count as resident after their chunk has been evicted."""
    has = Pages.has
    patch.setattr(Pages, "has", lambda self, rows: self.arrays[0].itemsize == 1 or has(self, rows))


def reads_files_on_the_event_loop(patch: pytest.MonkeyPatch) -> None:
    """A traversal does not load its edges ahead, so they are read when they are first used."""
    patch.setattr(GraphView, "hold_edges", _no_wait)


def scans_evict_the_topology(patch: pytest.MonkeyPatch) -> None:
    """The topology is evicted like anything else."""
    patch.setattr(generation, "_TOPOLOGY_SHARE", 1 << 30)


def opens_the_files_of_any_mode(patch: pytest.MonkeyPatch) -> None:
    """Saved files are opened whatever has happened to the cluster since."""
    reads_collected_changes(patch)  # a restore also begins a new history
    patch.setattr(SavedGenerations, "owner", lambda _: b"")
    patch.setattr(cache_builds, "PartitionState", lambda _: PartitionState(1 << 30))
    patch.setattr(ChangeCursor, "is_continued_by", lambda *_: True)


def ignores_save_marks(patch: pytest.MonkeyPatch) -> None:
    """Saved files are opened although the store has never recorded them."""
    patch.setattr(SaveMarks, "of", lambda *_: 1 << 63)


def counts_no_divergence(patch: pytest.MonkeyPatch) -> None:
    """Only the servers that are running learn that a replica has diverged."""
    patch.setattr(Divergences, "record", _no_wait)


def keeps_files_after_a_divergence(patch: pytest.MonkeyPatch) -> None:
    """The files outlive a divergence, which a restarted server no longer knows of."""
    counts_no_divergence(patch)  # as below cluster version 9
    patch.setattr(SavedGenerations, "condemn", _nothing)


def reopens_without_replaying(patch: pytest.MonkeyPatch) -> None:
    """A reopened generation takes every partition for quiet."""
    patch.setattr(cache_builds, "PartitionState", lambda turn: PartitionState(turn, 1 << 62))


def saves_no_tail(patch: pytest.MonkeyPatch) -> None:
    """The manifest has the watermark, but the file lacks the versions up to it."""
    patch.setattr(Generation, "save_tail", _no_wait)


def lets_the_watermark_age(patch: pytest.MonkeyPatch) -> None:
    """A cache that no statement reads is not advanced."""
    keep_up = CacheUpkeep._keep_up

    async def idle(self: CacheUpkeep) -> None:
        self._cache.refreshed_at = math.inf
        await keep_up(self)

    patch.setattr(CacheUpkeep, "_keep_up", idle)


def saves_codes_without_their_strings(patch: pytest.MonkeyPatch) -> None:
    """A chunk of a column is saved, but not the dictionary entries that it uses."""
    patch.setattr(PropertyColumn, "save_dictionary", _no_wait)


def reopens_a_closed_dictionary(patch: pytest.MonkeyPatch) -> None:
    """A dictionary that was closed gives codes to new strings after it is read back."""
    load = PropertyColumn.load

    async def reopened(self: PropertyColumn) -> None:
        await load(self)
        self.is_closed = False

    patch.setattr(PropertyColumn, "load", reopened)


def compacts_without_the_tail(patch: pytest.MonkeyPatch) -> None:
    """A compaction copies the old base, and gives it the timestamp of the watermark."""
    merge = compaction.merge

    async def of_the_base(view: GraphView, builder: Builder) -> None:
        view.timestamp = view.generation.floor  # type: ignore[misc]
        await merge(view, builder)

    patch.setattr(compaction, "merge", of_the_base)


def keeps_files_on_a_full_disk(patch: pytest.MonkeyPatch) -> None:
    """The files stay although the store needs their space."""
    patch.setattr(SavedGenerations, "is_disk_short", _no_wait)


def logs_no_entities(patch: pytest.MonkeyPatch) -> None:
    """The entities whose labels or properties a cached read filters are not in the read set."""
    patch.setattr(ReadRecorder, "entities", _nothing)


def logs_no_lists(patch: pytest.MonkeyPatch) -> None:
    """The adjacency lists of a cached read are not in the read set."""
    patch.setattr(ReadRecorder, "lists", _nothing)


def logs_no_searches(patch: pytest.MonkeyPatch) -> None:
    """The scans of a cached read are not in the read set."""
    patch.setattr(ReadRecorder, "search", _nothing)


def caches_no_deleted_edges(patch: pytest.MonkeyPatch) -> None:
    """The deletion of an edge does not reach the cache."""
    change = Generation.change_edge
    patch.setattr(Generation, "change_edge", lambda self, it: it.is_deletion or change(self, it))


def looks_up_in_stale_partitions(patch: pytest.MonkeyPatch) -> None:
    """The cache serves a key's owner although its partition has unread changes."""
    patch.setattr(ColumnCache, "is_complete", lambda *_: True)


def trusts_the_value_index(patch: pytest.MonkeyPatch) -> None:
    """A vertex that once had a key counts as its owner."""
    patch.setattr(cached_owners, "unique_key", _nothing)


def looks_up_by_dropped_constraints(patch: pytest.MonkeyPatch) -> None:
    """The cache serves a key's owner without asking a partition whether keys are still unique."""
    patch.setattr(cached_owners, "is_dropped", lambda *_: False)


def _seen_by(
    broken: Break, rule: str, schedule: schedules.Schedule, nodes: int = 3, **fields: Any
) -> Mutant:
    scenario = partial(schedules.play_cached, schedule, nodes=nodes)
    fields = {"checker": "schedule", "within": 2} | fields
    return Mutant(broken=broken, area=AREA, rule=rule, scenario=scenario, **fields)


def _of_files(broken: Break, rule: str, schedule: schedules.Schedule, nodes: int = 1) -> Mutant:
    scenario = partial(files.play_with_files, schedule, nodes=nodes)
    return Mutant(
        broken=broken, area=AREA, rule=rule, scenario=scenario, checker="schedule", within=2
    )


MUTANTS = [
    _seen_by(
        caches_a_lagging_replica,
        "a partition is cached only after its replica has applied the read point",
        schedules.read_at_a_lagging_replica,
    ),
    _seen_by(
        caches_past_intents,
        "a partition is cached only after its intents are resolved",
        schedules.read_beside_intents,
    ),
    _seen_by(
        keeps_the_edges_of_a_hub,
        "the cache deletes all edges of a hub with it",
        schedules.read_during_a_chunked_deletion,
    ),
    _seen_by(
        deletes_the_edges_of_a_hub_late,
        "the edges of a hub end at the timestamp of its deletion",
        schedules.read_during_a_chunked_deletion,
    ),
    _seen_by(
        passes_the_deletion_of_a_hub,
        "the cache waits for the intent that deletes a hub",
        schedules.read_before_a_hub_is_committed,
    ),
    _seen_by(
        is_quiet_with_intents,
        "a partition with intents is read again, even if its log has not grown",
        schedules.read_the_past_before_an_intent,
    ),
    _seen_by(
        is_quiet_with_later_versions,
        "so is a partition with versions above the watermark",
        schedules.read_the_past_before_a_version,
    ),
    _seen_by(
        caches_without_a_snapshot,
        "a read that skips intents does not use the column cache",
        schedules.read_without_a_snapshot,
    ),
    _seen_by(
        serves_below_the_floor,
        "a generation serves no timestamp below its base",
        schedules.read_below_the_floor,
    ),
    _seen_by(
        sees_later_versions,
        "a cached read sees no version above its timestamp",
        schedules.read_below_the_watermark,
    ),
    _seen_by(
        sees_later_entities,
        "a cached read sees no entity that was created above its timestamp",
        schedules.read_below_the_watermark,
    ),
    _seen_by(
        reads_collected_changes,
        "a generation is rebuilt once the GC threshold has passed its watermark",
        schedules.read_after_collection,
    ),
    _seen_by(
        outlives_a_mode,
        "a generation is dropped when the mode changes",
        schedules.read_an_emptied_primary,
    ),
    _seen_by(
        outlives_a_local_divergence,
        "a generation is dropped when a local replica has diverged",
        schedules.read_a_repaired_replica,
    ),
    _seen_by(
        outlives_a_divergence,
        "a generation is dropped when a replica on another server has diverged",
        schedules.read_a_repaired_peer,
        nodes=4,
    ),
    _seen_by(
        knows_edges_by_id,
        "a cached edge is identified by its id and its source",
        schedules.change_edges_with_one_id,
    ),
    _seen_by(
        revives_an_edge,
        "an edge that reuses an id gets a new number",
        schedules.reuse_the_id_of_an_edge,
    ),
    _seen_by(
        logs_no_entities,
        "the read set of a cached read has the entities that a filter rejected",
        schedules.write_after_a_cached_read,
    ),
    _seen_by(
        logs_no_lists,
        "the read set of a cached read has its adjacency lists",
        schedules.write_after_a_cached_read,
    ),
    _seen_by(
        logs_no_searches,
        "the read set of a cached read has its scans",
        schedules.write_after_a_cached_read,
    ),
    _seen_by(
        looks_up_in_stale_partitions,
        "the cache serves a key's owner only from a partition that is complete",
        schedules.look_up_a_changed_owner,
        nodes=5,
    ),
    _seen_by(
        trusts_the_value_index,
        "a cached owner has its key in the snapshot",
        schedules.look_up_a_former_owner,
        nodes=5,
    ),
    _seen_by(
        looks_up_by_dropped_constraints,
        "the cache serves a key's owner only while the constraint is enforced",
        schedules.look_up_by_a_dropped_constraint,
        nodes=5,
    ),
    _of_files(
        trusts_its_files,
        "what is read from the cache's files is verified",
        files.read_damaged_files,
    ),
    _of_files(
        evicts_the_tail, "eviction releases no row of the tail", files.read_after_every_eviction
    ),
    _of_files(
        reads_absent_chunks,
        "an evicted chunk is read back before it is used",
        files.read_after_every_eviction,
    ),
    _of_files(
        reads_files_on_the_event_loop,
        "the event loop does not wait for a file of the cache",
        files.read_after_every_eviction,
    ),
    _of_files(
        scans_evict_the_topology,
        "a large scan does not evict the topology",
        files.scan_more_than_the_budget,
    ),
    _of_files(
        opens_the_files_of_any_mode,
        "saved files are not opened in another mode",
        files.reopen_after_a_restore,
    ),
    _of_files(
        ignores_save_marks,
        "saved files that are newer than the store are not opened",
        files.reopen_beside_an_earlier_store,
    ),
    _of_files(
        keeps_files_after_a_divergence,
        "a divergence deletes the files of the cache",
        files.reopen_after_a_divergence,
        nodes=3,
    ),
    _of_files(
        counts_no_divergence,
        "saved files are not opened after a divergence that their server has missed",
        files.reopen_after_a_missed_divergence,
        nodes=4,
    ),
    _of_files(
        reopens_without_replaying,
        "a reopened generation replays the change log of every partition",
        files.reopen_after_writes,
    ),
    _of_files(
        saves_no_tail,
        "the saved tail has all versions up to the saved watermark",
        files.reopen_after_writes,
    ),
    _of_files(
        lets_the_watermark_age,
        "the saved watermark stays within the change log",
        files.reopen_after_a_quiet_time,
    ),
    _of_files(
        saves_codes_without_their_strings,
        "a saved code means the same string for the whole generation",
        files.compare_saved_strings,
    ),
    _of_files(
        reopens_a_closed_dictionary,
        "equal strings in the base and in the tail are equal",
        files.compare_saved_strings,
    ),
    _of_files(
        compacts_without_the_tail,
        "a compacted base has all versions up to its timestamp",
        files.read_across_compactions,
    ),
    _of_files(
        keeps_files_on_a_full_disk,
        "the files of the cache yield to the disk reserve",
        files.fill_the_disk,
    ),
    Mutant(
        broken=caches_no_deleted_edges,
        area=AREA,
        rule="the column cache agrees with the store",
        scenario=Whole(
            Plan(seconds=1, clients=3, bank_clients=0, cached_readers=1, only=("pause",))
        ),
        checker="column coherence",
        within=3,
        quick=False,
    ),
]
