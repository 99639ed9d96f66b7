"""Mutants of fragments and gathers: each partition counts once, at the statement's snapshot."""

import dataclasses
from functools import partial
from typing import Any

import numpy as np
import pytest
from msgspec.structs import replace

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.reads.view import GraphView
from cluster_core.coordinator.derived import gathers
from cluster_core.coordinator.derived.column_cache import ColumnCache
from cluster_core.coordinator.derived.gathers import GatherClient, GatherServer
from cluster_core.coordinator.derived.sharding import Sharding
from cluster_core.coordinator.statements.execution import fragment_server
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.cypher.runtime.cached import fragments
from cluster_core.cypher.runtime.cached.fragments import AnchorScan
from cluster_core.errors import OutcomeUnknown, RetryError
from tests.simulation.mutants.hunt import Break, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules import sharding as schedules
from tests.simulation.schedules.column_cache import Schedule

__all__ = ["MUTANTS"]

_AREA = "Sharded reads"
_UNSEEN = "committed after a write unseen"
_RANDOM = Whole(
    Plan(
        nodes=5,
        seconds=3,
        pace=0.3,
        clients=0,
        bank_clients=0,
        cypher_clients=2,
        cached_readers=2,
        sharded=True,
    )
)
_CALM = Whole(dataclasses.replace(_RANDOM.plan, nodes=4, seconds=2, chaos=False))


def asks_again_for_answered_partitions(patch: pytest.MonkeyPatch) -> None:
    """After a holder has failed, all partitions are asked for again, and every answer is kept."""
    scatter = Sharding.scatter

    async def repeating(self: Sharding, partitions: Any, ask: Any, **how: Any) -> Any:
        partitions, failed = list(partitions), set()

        async def noting(server: Any, some: Any) -> Any:
            try:
                return await ask(server, some)
            except RetryError, OutcomeUnknown:
                failed.add(server)
                raise

        answers = await scatter(self, partitions, noting, **how)
        return answers + await scatter(self, partitions, ask, **how) if failed else answers

    patch.setattr(Sharding, "scatter", repeating)


def skips_a_failed_holder(patch: pytest.MonkeyPatch) -> None:
    """The partitions of a holder that has failed count as answered."""
    scatter = Sharding.scatter

    async def skipping(self: Sharding, partitions: Any, ask: Any, **how: Any) -> Any:
        async def tolerant(server: Any, some: Any) -> Any:
            try:
                return await ask(server, some)
            except RetryError, OutcomeUnknown:
                return None

        return [it for it in await scatter(self, partitions, tolerant, **how) if it is not None]

    patch.setattr(Sharding, "scatter", skipping)


def drops_unanswered_pieces(patch: pytest.MonkeyPatch) -> None:
    """The coordinator does not run the pieces that no server has answered."""
    unfinished = fragments._unfinished
    patch.setattr(fragments, "_unfinished", lambda answers: (unfinished(answers)[0], []))


def drops_large_pieces(patch: pytest.MonkeyPatch) -> None:
    """The parts of a piece that was too large are never asked for."""
    unfinished = fragments._unfinished
    patch.setattr(fragments, "_unfinished", lambda answers: ([], unfinished(answers)[1]))


def _scanning(patch: pytest.MonkeyPatch, changed: Any) -> None:
    """Let each anchor scan read ``changed(piece, held partitions)`` instead of its piece."""
    start = AnchorScan.__post_init__

    def starting(self: AnchorScan) -> None:
        start(self)
        self.piece = changed(self.piece, self.run.graph.generation.held or self.piece.partitions)
        self.partitions = self.piece.partitions

    patch.setattr(AnchorScan, "__post_init__", starting)


def scans_every_held_partition(patch: pytest.MonkeyPatch) -> None:
    """A piece also scans the other partitions that its server holds."""
    _scanning(patch, lambda it, held: replace(it, partitions=tuple({*it.partitions, *held})))


def scans_only_held_partitions(patch: pytest.MonkeyPatch) -> None:
    """A piece leaves out a partition that has arrived since the cache was built."""
    _scanning(patch, lambda it, held: replace(it, partitions=tuple({*it.partitions} & {*held})))


def scans_every_bucket(patch: pytest.MonkeyPatch) -> None:
    """Each part of a piece that was split by id scans the whole partition."""
    _scanning(patch, lambda it, _: replace(it, buckets=1, bucket=0))


def runs_pieces_at_the_present(patch: pytest.MonkeyPatch) -> None:
    """A piece takes a snapshot of its own."""
    run = fragment_server._run

    async def present(context: Any, call: Any) -> Any:
        point = await context.columns.read_point()
        return await run(context, replace(call, point=point))

    patch.setattr(fragment_server, "_run", present)


def gathers_from_a_lagging_cache(patch: pytest.MonkeyPatch) -> None:
    """A holder answers from its cache as it is, without advancing it to the snapshot."""
    from_cache = gathers._from_cache

    async def latest(self: ColumnCache, point: Any) -> Any:
        return self.latest

    def lagging(generation: Any, request: Any) -> Any:
        timestamp = max(min(request.point.timestamp, generation.watermark), generation.floor)
        point = replace(request.point, timestamp=timestamp)
        return from_cache(generation, replace(request, point=point))

    patch.setattr(ColumnCache, "_for_gather", latest)
    patch.setattr(gathers, "_from_cache", lagging)


def gathers_the_present(patch: pytest.MonkeyPatch) -> None:
    """A holder answers with its newest values."""
    serve = GatherServer.serve

    async def present(self: GatherServer, request: Any) -> Any:
        point = await self._generation_at.__self__.read_point()
        return await serve(self, replace(request, point=point))

    patch.setattr(GatherServer, "serve", present)


def gathers_null_without_an_answer(patch: pytest.MonkeyPatch) -> None:
    """The properties that no replica has sent are taken for absent."""
    fetch = GatherClient.fetch

    async def tolerant(self: GatherClient, keys: Any, *arguments: Any, **how: Any) -> Any:
        try:
            return await fetch(self, keys, *arguments, **how)
        except CacheFailed:
            return [None] * len(keys.ids)

    patch.setattr(GatherClient, "fetch", tolerant)


def pads_a_short_response(patch: pytest.MonkeyPatch) -> None:
    """The properties that did not fit into a response are taken for absent."""
    call = GatherClient._call

    async def padding(self: GatherClient, server: Any, request: Any) -> Any:
        found = await call(self, server, request)
        return found + [None] * (len(request.partitions) - len(found))

    patch.setattr(GatherClient, "_call", padding)


def completes_replaced_rows(patch: pytest.MonkeyPatch) -> None:
    """The background also gathers for rows that a newer version has replaced."""
    gather_kind = GraphView.gather_kind

    async def blind(self: GraphView, table: Any, kind: int, name: str) -> None:
        await gather_kind(self, table, kind, name)
        rows, column = table.foreign(np.arange(*table.base_range(kind))), self._columns[table, name]
        await self._foreign.fill(table, rows, name, column)

    patch.setattr(GraphView, "gather_kind", blind)


def _merging_without(patch: pytest.MonkeyPatch, *fields: str) -> None:
    merge, empty = ReadTracker.merge, {name: [] for name in fields}
    patch.setattr(ReadTracker, "merge", lambda self, reads: merge(self, replace(reads, **empty)))


def merges_no_predicates(patch: pytest.MonkeyPatch) -> None:
    """The scans of a piece are left out of the read set."""
    _merging_without(patch, "predicates")


def merges_no_entities(patch: pytest.MonkeyPatch) -> None:
    """The nodes and relationships that a piece has reached are left out of the read set."""
    _merging_without(patch, "vertices", "edges")


def merges_no_adjacency(patch: pytest.MonkeyPatch) -> None:
    """The adjacency lists that a piece has expanded are left out of the read set."""
    _merging_without(patch, "lists")


def merges_no_reads(patch: pytest.MonkeyPatch) -> None:
    """A transaction commits as if its fragments had read nothing."""
    patch.setattr(ReadTracker, "merge", lambda self, reads: None)


def _seen_by(broken: Break, rule: str, schedule: Schedule, message: str) -> Mutant:
    return Mutant(
        broken=broken,
        area=_AREA,
        rule=rule,
        scenario=partial(schedules.play_sharded, schedule),
        checker="schedule",
        message=message,
        within=1,
    )


def _seen_in_replay(broken: Break, rule: str, scenario: Whole = _RANDOM, first: int = 0) -> Mutant:
    return Mutant(
        broken=broken,
        area=_AREA,
        rule=rule,
        scenario=scenario,
        checker="replay",
        first=first,
        within=8,
        quick=False,
    )


MUTANTS = [
    _seen_by(
        asks_again_for_answered_partitions,
        "a retry asks only for the partitions that have no answer",
        schedules.lose_a_holder,
        "counted twice",
    ),
    _seen_in_replay(
        skips_a_failed_holder, "the partitions of a failed holder go to other replicas", first=3
    ),
    _seen_by(
        drops_unanswered_pieces,
        "the coordinator runs a piece that no server answers",
        schedules.refuse_every_piece,
        "a partial result",
    ),
    _seen_by(
        drops_large_pieces,
        "a piece that is too large is asked for in parts",
        schedules.send_small_answers,
        "a partial result",
    ),
    _seen_in_replay(scans_every_held_partition, "a piece scans no partition but its own"),
    _seen_by(
        scans_only_held_partitions,
        "a piece scans a partition that has just moved to its server",
        schedules.move_a_replica,
        "a partial result",
    ),
    _seen_by(
        scans_every_bucket,
        "the parts of a piece do not overlap",
        schedules.send_small_answers,
        "counted twice",
    ),
    _seen_by(
        runs_pieces_at_the_present,
        "a piece reads the snapshot of its statement",
        schedules.read_around_a_write,
        "another snapshot",
    ),
    _seen_by(
        gathers_from_a_lagging_cache,
        "a holder reaches the snapshot of a gather",
        schedules.read_around_a_write,
        "another snapshot",
    ),
    _seen_by(
        gathers_the_present,
        "a gather reads no version after its snapshot",
        schedules.read_around_a_write,
        "another snapshot",
    ),
    _seen_by(
        gathers_null_without_an_answer,
        "a gather without an answer leaves the statement to the store",
        schedules.refuse_every_gather,
        "is null",
    ),
    _seen_by(
        pads_a_short_response,
        "a gather asks again for what a response has left out",
        schedules.send_small_answers,
        "is null",
    ),
    _seen_by(
        completes_replaced_rows,
        "the background gathers only the versions that its snapshot sees",
        schedules.gather_in_the_background,
        "another snapshot",
    ),
    _seen_by(
        merges_no_predicates,
        "the scans of a piece enter the read set",
        schedules.change_what_pieces_read,
        _UNSEEN,
    ),
    _seen_by(
        merges_no_entities,
        "the entities that a piece reads enter the read set",
        schedules.change_what_pieces_read,
        _UNSEEN,
    ),
    _seen_by(
        merges_no_adjacency,
        "the adjacency lists that a piece reads enter the read set",
        schedules.change_what_pieces_read,
        _UNSEEN,
    ),
    _seen_in_replay(
        merges_no_reads, "a transaction that reads by fragments is serializable", _CALM
    ),
]
