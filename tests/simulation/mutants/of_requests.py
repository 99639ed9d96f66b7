"""Mutants of request handling: idempotency keys, creation nonces and edge lookup by CID."""

from collections.abc import Sequence
from inspect import signature
from itertools import count
from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA
from cluster_core.common.types import Digest, Timestamp
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.write import batches, item_builder
from cluster_core.coordinator.write.assembly import Assembler
from cluster_core.coordinator.write.item_builder import (
    ItemBuilder,
)
from cluster_core.coordinator.write.transactions import Transactions
from cluster_core.errors import RequestError
from cluster_core.graph.evaluation import decompose, evaluate
from cluster_core.graph.evaluation.parts import Outcome, PutEdge, PutEdgeIn, View
from cluster_core.graph.requests.fingerprints import fingerprint_with_refs, transaction_fingerprint
from cluster_core.graph.requests.nonces import (
    Creation,
    create,
    entity_nonce,
    home_partition,
    keyed_partition,
    place_creation,
)
from cluster_core.graph.requests.operations import BatchOperation, CreateEdge, CreateNode, Operation
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.mvcc_gc import GcPass
from cluster_core.replication.replica import Replica
from cluster_core.scan.scatter_gather import ScatterGather
from cluster_core.storage import keys
from cluster_core.txn import executor, sweep
from cluster_core.txn.idempotency import IdempotencyRecord, decode_idempotency_record
from cluster_core.txn.items import Item, TransactionItem
from cluster_core.txn.sweep import Sweep
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.requests import (
    SHORT_OF_MEMORY,
    create_again_at_other_leaders,
    create_again_where_one_end_forgot,
    create_again_with_another_body,
    create_again_with_its_nonce,
    forget_old_batches,
    forget_old_keys,
    live_again,
    refuse_though_a_try_is_held_up,
    write_a_batch_again,
    write_again_by_a_key_that_has_passed_on,
    write_edges_without_their_source,
)

__all__ = ["MUTANTS"]

AREA = "Writes"


def forgets_the_nonce_of_a_redirect(patch: pytest.MonkeyPatch) -> None:
    """The target of a redirect draws a new nonce."""
    item = ItemBuilder.place

    def mutated(self: ItemBuilder, operation: Operation, nonce: bytes | None = None) -> Item | None:
        return item(self, operation)

    patch.setattr(ItemBuilder, "place", mutated)


def reuses_deleted_cids(patch: pytest.MonkeyPatch) -> None:
    """A creation does not check whether its CID was ever used."""

    patch.setattr(evaluate, "_earlier", lambda view, key, digest: None)
    patch.setattr(decompose, "_was_created", lambda view, digest: False)


def decides_edge_halves_separately(patch: pytest.MonkeyPatch) -> None:
    """The target half of a new edge decides on its own whether the edge existed before."""
    put = evaluate._put_edge_in

    def look(part: PutEdgeIn, view: View) -> Outcome:
        key = keys.in_edge(view.group, part.target, part.label, part.source, part.digest)
        return put(part, view) if view.newest(key) is None else Outcome()

    patch.setattr(evaluate, "_put_edge_in", look)


def recreates_one_edge_half(patch: pytest.MonkeyPatch) -> None:
    """A recreated edge skips its source half but still writes its target half."""
    put = evaluate._put_edge

    def answer(part: PutEdge, view: View) -> Outcome:
        earlier = view.newest(keys.entity(view.group, part.digest))
        return put(replace(part, known=earlier is not None), view)

    patch.setattr(evaluate, "_put_edge", answer)


def gives_each_attempt_a_new_cid(patch: pytest.MonkeyPatch) -> None:
    """The idempotency key determines a creation's partition but not its CID."""
    tries = count()

    def place(
        operation: CreateNode | CreateEdge,
        principal: str,
        key: str,
        index: int,
        partitions: Partitions,
        *,
        partition: int | None = None,
    ) -> Creation:
        home = (
            keyed_partition(principal, key, index, partitions) if partition is None else partition
        )
        return place_creation(
            operation, principal, changed_key(key), index, partitions, partition=home
        )

    def changed_key(key: str) -> str:
        return f"{key}, try {next(tries)}"

    def nonce(principal: str, key: str, index: int, attempt: int) -> bytes:
        return entity_nonce(principal, changed_key(key), index, attempt)

    patch.setattr(item_builder, "place_creation", place)
    patch.setattr(item_builder, "entity_nonce", nonce)


def places_creations_by_their_body(patch: pytest.MonkeyPatch) -> None:
    """A vertex's partition depends on its content as well as its idempotency key."""

    def place(
        operation: CreateNode | CreateEdge,
        principal: str,
        key: str,
        index: int,
        partitions: Partitions,
        **_: Any,
    ) -> Creation:
        return create(operation, entity_nonce(principal, key, index, 0), partitions)

    patch.setattr(item_builder, "place_creation", place)


def ignores_request_fingerprint(patch: pytest.MonkeyPatch) -> None:
    """A reused idempotency key returns its first response for different requests too."""

    def first_answer(
        evaluation: Evaluation, dedupe: bytes, fingerprint: bytes
    ) -> IdempotencyRecord | None:
        value = evaluation.plain(keys.dedupe(evaluation.group, dedupe))
        return None if value is None else decode_idempotency_record(value)

    patch.setattr(executor, "recall", first_answer)


def expires_idempotency_records_locally(patch: pytest.MonkeyPatch) -> None:
    """The leader deletes expired idempotency records locally instead of through the log."""
    remove = Sweep._remove

    async def here(
        self: Sweep, replica: Replica, pairs: list[tuple[bytes, bytes]], horizon: Timestamp
    ) -> None:
        if horizon:
            await remove(self, replica, pairs, horizon)
            return
        batch = replica._engine.batch()
        for key, _ in pairs:
            batch.delete(DATA, key)
        replica._engine.write(batch)

    patch.setattr(Sweep, "_remove", here)


def searches_only_the_hashed_partition(patch: pytest.MonkeyPatch) -> None:
    """A CID is looked up only in the partition that it hashes to."""
    locate = ScatterGather._locate_chunk

    async def nearby(self: ScatterGather, digests: Any, exact: bool) -> Any:
        found = await locate(self, digests, exact)
        return [one for one in found if one.partition == self.home(one.asked)]

    patch.setattr(ScatterGather, "_locate_chunk", nearby)


def routes_edges_by_their_cid(patch: pytest.MonkeyPatch) -> None:
    """A write of an edge without its source goes to the partition of the edge's CID."""

    def guess(operation: Operation, nonce: bytes | None, partitions: Partitions) -> int | None:
        placed = home_partition(operation, nonce, partitions)
        return partitions.of(item_builder._edge_of(operation)) if placed is None else placed

    patch.setattr(item_builder, "home_partition", guess)


def finds_no_deleted_edge(patch: pytest.MonkeyPatch) -> None:
    """A write's lookup skips tombstones, so a retry does not find its first response."""

    async def nowhere(self: Queries, edge: Digest, deadline: float) -> dict[Digest, Digest]:
        return {}

    patch.setattr(Queries, "_locate_deleted", nowhere)


def stores_no_batch_responses(patch: pytest.MonkeyPatch) -> None:
    """A batch stores only its shared idempotency record, not a response per change."""
    remembered = item_builder.with_response_name

    def shared(item: Item, *of_batch: Any) -> Item:
        return replace(remembered(item, *of_batch), dedupe=b"")

    for module in (batches, item_builder):
        patch.setattr(module, "with_response_name", shared)


def expires_batch_record_early(patch: pytest.MonkeyPatch) -> None:
    """A batch's idempotency record expires while its responses remain."""

    async def none(replica: Replica, batch: bytes, pacer: object) -> list[tuple[bytes, bytes]]:
        return []

    patch.setattr(sweep, "_answers", none)


def collects_recreated_version_pointers(patch: pytest.MonkeyPatch) -> None:
    """Collecting a version deletes its CID lookup even if a recreated version uses it."""
    patch.setattr(GcPass, "_was_recreated", lambda self, key, version: False)


def records_no_rejections(patch: pytest.MonkeyPatch) -> None:
    """A rejection is returned to the client but not recorded under its idempotency key."""

    async def tell(self: Transactions, asked: object, error: RequestError, deadline: float) -> None:
        raise error

    patch.setattr(Transactions, "refuse", tell)


def fingerprints_resolved_keys(patch: pytest.MonkeyPatch) -> None:
    """A request's fingerprint uses the resolved vertices instead of the unique keys given."""
    assemble = Assembler.assemble

    async def resolved(
        self: Assembler, operations: Sequence[BatchOperation], *rest: Any, **named: Any
    ) -> tuple[TransactionItem, list[int]]:
        call = signature(assemble).bind(self, operations, *rest, **named)
        call.arguments["fingerprint"] = transaction_fingerprint(
            map(fingerprint_with_refs, operations)
        )
        return await assemble(*call.args, **call.kwargs)

    patch.setattr(Assembler, "assemble", resolved)


MUTANTS = [
    Mutant(
        broken=forgets_the_nonce_of_a_redirect,
        area=AREA,
        rule="a creation keeps its nonce over redirects and retries",
        scenario=Everywhere(create_again_with_its_nonce),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=reuses_deleted_cids,
        area=AREA,
        rule="a creation whose CID was ever used writes nothing",
        scenario=Everywhere(create_again_with_its_nonce),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=decides_edge_halves_separately,
        area=AREA,
        rule="the source's partition decides whether an edge is new",
        scenario=Everywhere(create_again_where_one_end_forgot, SHORT_OF_MEMORY),
        checker="transaction atomicity",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=recreates_one_edge_half,
        area=AREA,
        rule="recreating an edge writes neither half",
        scenario=Everywhere(create_again_where_one_end_forgot, SHORT_OF_MEMORY),
        checker="transaction atomicity",
        within=3,
    ),
    Mutant(
        broken=collects_recreated_version_pointers,
        area=AREA,
        rule="a CID is found as long as any version with it is kept",
        scenario=Everywhere(live_again, SHORT_OF_MEMORY),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=gives_each_attempt_a_new_cid,
        area=AREA,
        rule="the CID of a creation follows from its idempotency key",
        scenario=Everywhere(create_again_at_other_leaders),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=places_creations_by_their_body,
        area=AREA,
        rule="the partition of a creation follows from its key alone",
        scenario=Everywhere(create_again_with_another_body),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=ignores_request_fingerprint,
        area=AREA,
        rule="an idempotency key stands for one request",
        scenario=Everywhere(create_again_with_another_body),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=records_no_rejections,
        area=AREA,
        rule="a rejection under an idempotency key is final",
        scenario=Everywhere(refuse_though_a_try_is_held_up),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=fingerprints_resolved_keys,
        area=AREA,
        rule="a request's fingerprint uses the request as sent",
        scenario=Everywhere(write_again_by_a_key_that_has_passed_on),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=expires_idempotency_records_locally,
        area=AREA,
        rule="idempotency records are deleted through the log",
        scenario=Everywhere(forget_old_keys, SHORT_OF_MEMORY),
        checker="replica equality",
        within=3,
    ),
    Mutant(
        broken=stores_no_batch_responses,
        area=AREA,
        rule="each change of a batch has its own stored response",
        scenario=Everywhere(write_a_batch_again),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=expires_batch_record_early,
        area=AREA,
        rule="a batch's record expires with its last response",
        scenario=Everywhere(forget_old_batches, SHORT_OF_MEMORY),
        checker="liveness",
        message="all is forgotten",
        within=3,
    ),
    Mutant(
        broken=searches_only_the_hashed_partition,
        area=AREA,
        rule="the CID of an edge is looked for in all partitions",
        scenario=Whole(Plan(seconds=1, bank_clients=0, chaos=False)),
        checker="past",
        quick=False,
    ),
    Mutant(
        broken=routes_edges_by_their_cid,
        area=AREA,
        rule="a write of an edge goes to the partition of its source",
        scenario=Everywhere(write_edges_without_their_source),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=finds_no_deleted_edge,
        area=AREA,
        rule="a write's lookup sees tombstones",
        scenario=Everywhere(write_edges_without_their_source),
        checker="schedule",
        within=3,
    ),
]
