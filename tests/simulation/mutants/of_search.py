"""Mutants of search indexes: completeness, visibility, own writes, read sets and saved copies."""

from functools import partial
from typing import Any

import pytest

from cluster_core.coordinator.derived import version_scans
from cluster_core.coordinator.derived.search import sharded
from cluster_core.coordinator.derived.search.local_index import Content, LocalIndex
from cluster_core.coordinator.derived.search.local_searcher import LocalSearcher
from cluster_core.coordinator.derived.version_source import ChangeCursor
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.statements.execution.services.index_search import IndexSearch
from cluster_core.search import saved
from cluster_core.search.rows import VersionedRows
from tests.simulation.mutants.hunt import Break, Mutant, Whole
from tests.simulation.mutants.of_column_cache import counts_no_divergence, reads_collected_changes
from tests.simulation.runs import Plan
from tests.simulation.schedules import search as schedules

__all__ = ["MUTANTS"]

AREA = "Search indexes"


def searches_without_advancing(patch: pytest.MonkeyPatch) -> None:
    """An index's watermark moves although the logs have grown. The column cache is unaffected."""
    create, stale = Content.__init__, ChangeCursor.stale
    search_cursors: list[ChangeCursor] = []

    def noting(self: Content, *args: Any, **kwargs: Any) -> None:
        create(self, *args, **kwargs)
        search_cursors.append(self.cursor)

    def never(self: ChangeCursor, point: Any) -> Any:
        return [] if any(self is cursor for cursor in search_cursors) else stale(self, point)

    patch.setattr(Content, "__init__", noting)
    patch.setattr(ChangeCursor, "stale", never)


def finds_deleted_entities(patch: pytest.MonkeyPatch) -> None:
    """A deletion does not end the entity's row."""
    apply = VersionedRows.apply
    patch.setattr(
        VersionedRows,
        "apply",
        lambda self, changes: apply(self, [it for it in changes if it.digest]),
    )


def searches_the_newest_rows(patch: pytest.MonkeyPatch) -> None:
    """An old snapshot sees the rows of the watermark."""
    visible = VersionedRows.visible
    patch.setattr(VersionedRows, "visible", lambda self, _: visible(self, self.watermark))


def searches_released_rows(patch: pytest.MonkeyPatch) -> None:
    """The floor stays when ended rows are released."""
    release = VersionedRows.release

    def careless(self: VersionedRows, before: int) -> Any:
        floor, freed = self.floor, release(self, before)
        self.floor = floor
        return freed

    patch.setattr(VersionedRows, "release", careless)


def misses_own_entries(patch: pytest.MonkeyPatch) -> None:
    """The content that the transaction has written is not searched."""
    own_entries = IndexSearch._own_entries

    async def none(self: IndexSearch, *given: Any) -> list[Any]:
        await own_entries(self, *given)
        return []

    patch.setattr(IndexSearch, "_own_entries", none)


def finds_superseded_rows(patch: pytest.MonkeyPatch) -> None:
    """The stored rows of the entities that the transaction has changed stay visible."""
    own_entries = IndexSearch._own_entries

    async def forgetful(self: IndexSearch, *given: Any) -> list[Any]:
        entries = await own_entries(self, *given)
        self._changed = frozenset()
        return entries

    patch.setattr(IndexSearch, "_own_entries", forgetful)


def tracks_no_search(patch: pytest.MonkeyPatch) -> None:
    """A search is not in the read set."""
    patch.setattr(IndexSearch, "_track", lambda *_: None)


def advances_a_stale_copy(patch: pytest.MonkeyPatch) -> None:
    """A saved copy is advanced although its changes have been collected."""
    reads_collected_changes(patch)


def extends_a_changed_copy(patch: pytest.MonkeyPatch) -> None:
    """Only the watermark of a saved copy is raised, although its rows have changed."""
    patch.setattr(VersionedRows, "revision", (0, 0))


def loads_a_damaged_copy(patch: pytest.MonkeyPatch) -> None:
    """The files of a saved copy have no checksums."""
    patch.setattr(saved, "_checksums", lambda _: {})


def searches_a_replaced_history(patch: pytest.MonkeyPatch) -> None:
    """An index is kept when a replica has diverged and is replaced."""
    patch.setattr(ChangeCursor, "is_valid", lambda *_: True)


def loads_a_copy_of_any_count(patch: pytest.MonkeyPatch) -> None:
    """A saved copy does not name the divergence count."""
    owner = saved.SavedCopies._owner
    patch.setattr(saved.SavedCopies, "_owner", lambda self, index, _: owner(self, index, 0))


def reloads_a_replaced_history(patch: pytest.MonkeyPatch) -> None:
    """An index that was dropped as invalid is loaded again from its saved copy."""
    counts_no_divergence(patch)  # as below cluster version 9

    async def reload(self: LocalIndex, point: Any) -> Any:
        return await self._load(self._resources.saved, point)

    patch.setattr(LocalIndex, "_loaded", reload)


def searches_unrequested_partitions(patch: pytest.MonkeyPatch) -> None:
    """A holder answers for all partitions that it has."""
    patch.setattr(VersionedRows, "within", lambda _, mask, *__: mask)


def scores_by_local_statistics(patch: pytest.MonkeyPatch) -> None:
    """A holder ignores the statistics of the whole index."""
    best = LocalSearcher.best

    async def alone(
        self: LocalSearcher, query: Any, limit: int, extra: Any, totals: Any = ()
    ) -> Any:
        return await best(self, query, limit, extra)

    patch.setattr(LocalSearcher, "best", alone)


def answers_for_a_missing_partition(patch: pytest.MonkeyPatch) -> None:
    """A holder claims a partition that has moved to it since its index was built."""
    answer = sharded._answer

    async def claiming(searches: Any, searcher: Any, _: Any, request: Any) -> Any:
        return await answer(searches, searcher, request.partitions, request)

    patch.setattr(sharded, "_answer", claiming)


def passes_every_hub(patch: pytest.MonkeyPatch) -> None:
    """An index of relationships never waits for a chunked deletion."""
    patch.setattr(Reads, "_spares", lambda *_: True)


def ignores_removed_labels(patch: pytest.MonkeyPatch) -> None:
    """A change concerns an index only by the labels that it leaves."""
    labels_of = version_scans.changed_labels
    patch.setattr(
        version_scans,
        "changed_labels",
        lambda values: {(kind, (), after) for kind, _, after in labels_of(values)},
    )


def _seen_by(broken: Break, rule: str, schedule: schedules.Schedule, **fields: Any) -> Mutant:
    scenario = partial(schedules.play_searched, schedule)
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(broken=broken, area=AREA, rule=rule, scenario=scenario, **fields)


MUTANTS = [
    Mutant(
        broken=searches_without_advancing,
        area=AREA,
        rule="a search agrees with a scan of its snapshot",
        scenario=Whole(Plan(seconds=1, clients=0, bank_clients=0, search_clients=2, chaos=False)),
        checker="index against scan",
        within=3,
        quick=False,
    ),
    _seen_by(
        passes_every_hub,
        "an index of relationships waits for the deletion of a hub that has its types",
        schedules.search_beside_a_hub,
    ),
    _seen_by(
        ignores_removed_labels,
        "an index reads the changes of entities that had its labels",
        schedules.search_after_each_change,
    ),
    _seen_by(
        finds_deleted_entities,
        "a search returns no deleted entity",
        schedules.search_after_each_change,
    ),
    _seen_by(
        searches_the_newest_rows,
        "a search sees no change above its timestamp",
        schedules.search_after_each_change,
    ),
    _seen_by(
        searches_released_rows,
        "a search below the released rows gets an index of its own",
        schedules.search_after_each_change,
    ),
    _seen_by(
        misses_own_entries,
        "a search finds what its transaction has written",
        schedules.search_own_writes,
    ),
    _seen_by(
        finds_superseded_rows,
        "a search does not find what its transaction has overwritten",
        schedules.search_own_writes,
    ),
    _seen_by(
        tracks_no_search,
        "the read set has the labels of a searched index",
        schedules.write_after_a_search,
    ),
    _seen_by(
        advances_a_stale_copy,
        "a saved search index is rebuilt once the GC threshold has passed its watermark",
        schedules.restart_after_collection,
    ),
    _seen_by(
        extends_a_changed_copy,
        "a saved search index has all changes up to its watermark",
        schedules.stop_after_a_deletion,
    ),
    _seen_by(
        loads_a_damaged_copy,
        "a damaged copy of a search index is not loaded",
        schedules.restart_with_a_damaged_copy,
    ),
    _seen_by(
        searches_a_replaced_history,
        "a search index is dropped when a replica has diverged",
        schedules.search_a_repaired_replica,
    ),
    _seen_by(
        loads_a_copy_of_any_count,
        "a saved search index is not loaded after a divergence that its server has missed",
        schedules.restart_after_a_missed_divergence,
    ),
    _seen_by(
        reloads_a_replaced_history,
        "the saved copy of an invalid search index is not loaded",
        schedules.search_a_repaired_replica,
    ),
    _seen_by(
        searches_unrequested_partitions,
        "a sharded search counts each partition at most once",
        schedules.search_shards_after_a_move,
        quick=False,
    ),
    _seen_by(
        answers_for_a_missing_partition,
        "a sharded search counts each partition at least once",
        schedules.search_shards_after_a_move,
        quick=False,
    ),
    _seen_by(
        scores_by_local_statistics,
        "a full-text score does not depend on the placement",
        schedules.search_shards_after_a_move,
        quick=False,
    ),
]
