"""Tests of merges and other keyed operations, on a single server."""

import asyncio
import sys
from collections import Counter
from collections.abc import AsyncIterator
from typing import Any

import pytest

from cluster_core import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Edge,
    FindEdges,
    FindingOperation,
    Get,
    KeyedQuery,
    KotobaCluster,
    MergeEdge,
    MergeNode,
    NodeKey,
    OperationResult,
    ShortestPath,
    UpdateEdge,
    UpdateNode,
    Vertex,
)
from cluster_core.common.config import ClusterConfig
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import group_of
from cluster_core.coordinator.write import merges
from cluster_core.coordinator.write.delivery import Delivery
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    IdempotencyKeyReused,
    InvalidRequest,
    KotobaError,
    NotFound,
    OutcomeUnknown,
    Overloaded,
)
from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.graph.indexes.unique import lock_of, partition_of_key, unique_key
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import TransactionResult
from cluster_core.txn.key_owners import KeyOwners

TWINS_S = 60
CONTENDED_MS = 60_000
"""Timeout of writes that retry against each other, which takes a second of CPU time."""


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    cluster = KotobaCluster("node1", ClusterConfig(partition_count=8))
    await cluster.start("127.0.0.1:1")
    await cluster.ready()
    await cluster.declare_index("Person", "email", unique=True)
    await until(cluster, "ready")
    yield cluster
    await cluster.stop()


async def until(cluster: KotobaCluster, state: str) -> None:
    async with asyncio.timeout(TWINS_S):
        while any(one.state != state for one in await cluster.indexes()):  # noqa: ASYNC110
            await asyncio.sleep(0.02)


def merge(email: str, **properties: int) -> MergeNode:
    return MergeNode(label="Person", key={"email": email}, properties={**properties})


def by(email: str) -> NodeKey:
    return NodeKey("Person", {"email": email})


def created(results: list[OperationResult | KotobaError]) -> Counter[bool]:
    assert all(isinstance(one, OperationResult) for one in results), results
    return Counter(one.created for one in results if isinstance(one, OperationResult))


async def test_concurrent_merges_create_one_node(cluster: KotobaCluster) -> None:
    results = await asyncio.gather(
        *(
            cluster.execute_operation(merge("ann", turn=turn), timeout_ms=CONTENDED_MS)
            for turn in range(30)
        )
    )
    assert len({one.digest for one in results}) == 1
    assert [one.created for one in results].count(True) == 1


@pytest.mark.slow
async def test_a_batch_merges_the_same_key_several_times(cluster: KotobaCluster) -> None:
    batch = [FindingOperation(merge(f"p{number % 5}", n=number)) for number in range(40)]
    assert created(await cluster.execute_batch(batch, timeout_ms=CONTENDED_MS)) == {
        True: 5,
        False: 35,
    }
    again = await cluster.execute_batch(batch, idempotency_key="again", timeout_ms=CONTENDED_MS)
    assert created(again) == {False: 40}


@pytest.mark.slow
async def test_a_timed_out_batch_reports_executed_and_unexecuted_merges(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """And of the others, that they were not executed."""
    monkeypatch.setattr(merges, "AT_ONCE", 10)
    go_through = merges.Merges._try

    async def slowly(self: merges.Merges, tries: Any, eventual: bool, deadline: float) -> None:
        await go_through(self, tries, eventual, deadline)
        await asyncio.sleep(max(0.0, deadline - asyncio.get_running_loop().time()))

    monkeypatch.setattr(merges.Merges, "_try", slowly)
    batch = [FindingOperation(merge(f"p{number}")) for number in range(30)]
    results = await cluster.execute_batch(batch)
    assert created(results[:10]) == {True: 10}
    assert {type(one) for one in results[10:]} == {Overloaded}


async def test_a_transaction_finds_what_it_created(cluster: KotobaCluster) -> None:
    ends = {"source_cid": by("ann"), "target_cid": by("bob")}
    done = await cluster.execute_transaction(
        [
            FindingOperation(merge("ann")),
            FindingOperation(merge("bob")),
            FindingOperation(merge("ann", visits=2)),
            FindingOperation(MergeEdge(label="KNOWS"), ends),
        ]
    )
    assert [one.created for one in done.results] == [True, True, False, True]
    assert done.results[0].digest == done.results[2].digest
    (ann,) = (await cluster.execute_query(Get(cids=(done.results[0].digest,)))).rows
    assert isinstance(ann, Vertex)
    assert ann.properties == {"email": "ann", "visits": 2}


@pytest.mark.slow
async def test_edges_merge_once_or_once_per_key_value(cluster: KotobaCluster) -> None:
    for email in ("ann", "bob"):
        await cluster.execute_operation(merge(email))
    ends = {"source_cid": by("ann"), "target_cid": by("bob")}

    async def made(role: str | None) -> set[bytes]:
        one = MergeEdge(label="WROTE", key={} if role is None else {"role": role})
        asking = [
            cluster.execute_operation(FindingOperation(one, ends), timeout_ms=CONTENDED_MS)
            for _ in range(8)
        ]
        return {result.digest for result in await asyncio.gather(*asking)}

    author, editor = await made("author"), await made("editor")
    assert len(author) == len(editor) == 1
    assert author != editor
    assert await made(None) == author, "the oldest of several"


async def test_an_unknown_key_is_not_found(cluster: KotobaCluster) -> None:
    with pytest.raises(NotFound):
        await cluster.execute_operation(
            FindingOperation(UpdateNode(b"", {"n": 1}), {"cid": by("nobody")})
        )


async def test_a_merge_without_its_index_says_how_to_declare_it(cluster: KotobaCluster) -> None:
    with pytest.raises(InvalidRequest, match="declare it"):
        await cluster.execute_operation(MergeNode(label="Person", key={"name": "Ann"}))


async def test_an_idempotency_key_returns_the_stored_response(cluster: KotobaCluster) -> None:
    first = await cluster.execute_operation(merge("ann"), idempotency_key="once")
    assert await cluster.execute_operation(merge("ann"), idempotency_key="once") == first
    with pytest.raises(IdempotencyKeyReused):
        await cluster.execute_operation(merge("bob"), idempotency_key="once")


async def test_a_merge_that_violates_another_unique_index_is_refused(
    cluster: KotobaCluster,
) -> None:
    await cluster.declare_index("Person", "number", unique=True)
    await until(cluster, "ready")
    await cluster.execute_operation(merge("ann", number=1))
    with pytest.raises(AlreadyExists) as refused:
        await cluster.execute_operation(merge("bob", number=1))
    assert refused.value.extra["properties"] == ["number"]


@pytest.mark.slow
async def test_duplicates_are_reported_until_they_are_resolved(cluster: KotobaCluster) -> None:
    twins = [
        (await cluster.execute_operation(CreateNode(("Car",), {"plate": "ZH 1"}))).digest
        for _ in range(2)
    ]
    await cluster.declare_index("Car", "plate", unique=True)
    async with asyncio.timeout(TWINS_S):
        while not (found := (await cluster.indexes())[0].twins):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
    assert sorted(found[0]) == sorted(twins)
    with pytest.raises(InvalidRequest, match="not ready"):
        await cluster.execute_operation(MergeNode(label="Car", key={"plate": "ZH 1"}))
    await cluster.execute_transaction([BatchOperation(UpdateNode(twins[0], {"plate": "ZH 2"}))])
    await until(cluster, "ready")


async def test_a_query_names_nodes_by_their_keys(cluster: KotobaCluster) -> None:
    ann, bob = [(await cluster.execute_operation(merge(email))).digest for email in ("ann", "bob")]
    ends = {"source_cid": by("ann"), "target_cid": by("bob")}
    await cluster.execute_operation(FindingOperation(MergeEdge(label="KNOWS"), ends))
    here, there = bytes(32), b"\1" * 32
    keys = {here: by("ann"), there: by("bob")}
    got = await cluster.execute_query(KeyedQuery(Get(cids=(here, there)), keys))
    assert [row.digest for row in got.rows if isinstance(row, Vertex)] == [ann, bob]
    path = KeyedQuery(ShortestPath(source=here, target=there), keys)
    assert len((await cluster.execute_query(path)).rows) == 1
    await cluster.execute_operation(
        FindingOperation(UpdateNode(b"", {"email": "eve"}), {"cid": by("ann")})
    )
    assert not (await cluster.execute_query(KeyedQuery(Get(cids=(here,)), {here: by("ann")}))).rows
    before = await cluster.execute_query(
        KeyedQuery(Get(cids=(here,)), {here: by("ann")}), as_of=got.timestamp
    )
    assert len(before.rows) == 1, "as it was then"
    with pytest.raises(NotFound):
        await cluster.execute_query(path)
    with pytest.raises(InvalidRequest, match="as of"):
        await cluster.execute_query(KeyedQuery(Get(cids=(here,)), keys), as_of=got.timestamp >> 1)


def deletion(email: str) -> FindingOperation:
    return FindingOperation(DeleteNode(b""), {"cid": by(email)})


def renaming(old: str, new: str) -> FindingOperation:
    return FindingOperation(UpdateNode(b"", {"email": new}), {"cid": by(old)})


@pytest.mark.parametrize("before", [deletion("ann"), renaming("ann", "bob")])
async def test_a_merge_recreates_what_the_transaction_removes(
    cluster: KotobaCluster, before: FindingOperation
) -> None:
    old = await cluster.execute_operation(merge("ann"))
    done = await cluster.execute_transaction([before, FindingOperation(merge("ann", n=1))])
    assert done.results[1].created
    assert done.results[1].digest != old.digest
    found = await cluster.execute_operation(merge("ann"))
    assert (found.digest, found.created) == (done.results[1].digest, False)


async def test_keys_find_what_the_transaction_creates(cluster: KotobaCluster) -> None:
    done = await cluster.execute_transaction(
        [
            BatchOperation(CreateNode(("Person",), {"email": "ann"})),
            FindingOperation(merge("ann", n=1)),
            FindingOperation(UpdateNode(b"", {"n": 2}), {"cid": by("ann")}),
        ]
    )
    assert len({one.digest for one in done.results}) == 1
    assert [one.created for one in done.results] == [True, False, False]


@pytest.mark.slow
async def test_a_merged_node_may_be_renamed_and_merged_again(
    cluster: KotobaCluster,
) -> None:
    done = await cluster.execute_transaction(
        [
            FindingOperation(merge("ann"), ref="ann"),
            BatchOperation(UpdateNode(b"", {"email": "bob"}), refs={"cid": "ann"}),
            FindingOperation(merge("ann")),
        ]
    )
    assert [one.created for one in done.results] == [True, False, True]


async def test_merging_a_graph_is_idempotent(cluster: KotobaCluster) -> None:
    ends = {"source_cid": "ann", "target_cid": "bob"}
    graph = [
        FindingOperation(merge("ann"), ref="ann"),
        FindingOperation(merge("bob"), ref="bob"),
        FindingOperation(MergeEdge(label="KNOWS", properties={"since": 2020}), refs=ends),
        FindingOperation(MergeEdge(label="KNOWS", properties={"since": 2021}), refs=ends),
    ]
    first = await cluster.execute_transaction(graph)
    assert [one.created for one in first.results] == [True, True, True, False]
    again = await cluster.execute_transaction(graph)
    assert [one.created for one in again.results] == [False] * 4
    assert [one.digest for one in again.results] == [one.digest for one in first.results]


async def test_a_transaction_is_validated_like_a_single_operation(cluster: KotobaCluster) -> None:
    other = MergeNode(label="Person", key={"email": "ann"}, properties={"email": "bob"})
    with pytest.raises(InvalidRequest, match="differs from its value in key") as refused:
        await cluster.execute_transaction([FindingOperation(merge("x")), FindingOperation(other)])
    assert refused.value.extra["index"] == 1


async def test_a_retry_returns_the_stored_response_after_its_match_is_deleted(
    cluster: KotobaCluster,
) -> None:
    await cluster.execute_operation(merge("ann"))
    first = await cluster.execute_operation(deletion("ann"), idempotency_key="once")
    assert await cluster.execute_operation(deletion("ann"), idempotency_key="once") == first
    with pytest.raises(NotFound) as missing:
        await cluster.execute_operation(deletion("ann"), idempotency_key="anew")
    assert "index" not in missing.value.extra


async def test_a_retry_returns_the_stored_response_instead_of_matching_its_creation(
    cluster: KotobaCluster,
) -> None:
    twice = [FindingOperation(merge("ann")), FindingOperation(merge("ann", n=1))]
    first = await cluster.execute_transaction(twice, idempotency_key="once")
    assert [one.created for one in first.results] == [True, False]
    assert await cluster.execute_transaction(twice, idempotency_key="once") == first


@pytest.mark.slow
async def test_a_no_op_merge_is_stored_under_its_idempotency_key(cluster: KotobaCluster) -> None:
    """The first try may still be under way when the second is answered, and the node deleted."""
    for number in range(20):  # in some of them node, key and request are of one partition
        email = f"p{number}"
        await cluster.execute_operation(merge(email))
        first = await cluster.execute_operation(merge(email), idempotency_key=email)
        await cluster.execute_operation(deletion(email))
        assert await cluster.execute_operation(merge(email), idempotency_key=email) == first


@pytest.mark.slow
async def test_existing_edges_are_looked_up_together(cluster: KotobaCluster) -> None:
    nodes = [FindingOperation(merge(f"p{number}")) for number in range(151)]
    await cluster.execute_transaction(nodes, timeout_ms=CONTENDED_MS)
    edges = [
        FindingOperation(
            MergeEdge(label="KNOWS"),
            {"source_cid": by(f"p{number}"), "target_cid": by(f"p{number + 1}")},
        )
        for number in range(150)
    ]
    first = await cluster.execute_transaction(edges, timeout_ms=CONTENDED_MS)
    again = await cluster.execute_transaction(edges, timeout_ms=3_000)
    assert [one.digest for one in again.results] == [one.digest for one in first.results]
    assert not any(one.created for one in again.results)


async def test_explain_refuses_an_invalid_key_as_the_query_does(
    cluster: KotobaCluster,
) -> None:
    asked = KeyedQuery(Get(cids=(b"1" * 32,)), {b"1" * 32: NodeKey("Person", {})})
    for ask in cluster.execute_query, cluster.explain_query:
        with pytest.raises(InvalidRequest):
            await ask(asked)


@pytest.mark.slow
async def test_many_merges_yield_the_event_loop(cluster: KotobaCluster) -> None:
    turns = [0]  # the function calls in each iteration of the event loop

    def count_call(*_: object) -> None:
        turns[-1] += 1

    async def watch() -> None:
        while True:
            await asyncio.sleep(0)
            turns.append(0)

    tracer = sys.gettrace()
    sys.settrace(count_call)
    try:
        watching = asyncio.ensure_future(watch())
        await cluster.execute_batch(
            [FindingOperation(merge(f"p{number}")) for number in range(3_000)]
        )
        watching.cancel()
    finally:
        sys.settrace(tracer)
    assert max(turns) < sum(turns) / 4


@pytest.mark.slow
async def test_a_lookup_is_repeated_when_its_key_changes_owner(cluster: KotobaCluster) -> None:
    """The nodes swap their keys all the time; each of the updates finds one of them."""
    await cluster.execute_transaction([FindingOperation(merge(email)) for email in ("ann", "bob")])
    updates = [FindingOperation(UpdateNode(b"", {"n": n}), {"cid": by("ann")}) for n in range(30)]
    updating = asyncio.ensure_future(
        asyncio.gather(
            *(cluster.execute_operation(one, timeout_ms=CONTENDED_MS) for one in updates)
        )
    )
    swap = [renaming("ann", "bob"), renaming("bob", "ann")]
    while not updating.done():
        await cluster.execute_transaction(swap, timeout_ms=CONTENDED_MS)
    assert len(updating.result()) == len(updates)


async def test_a_merge_finds_the_node_that_takes_the_key_in_the_same_transaction(
    cluster: KotobaCluster,
) -> None:
    ann = await cluster.execute_operation(merge("ann"))
    done = await cluster.execute_transaction(
        [renaming("ann", "bob"), FindingOperation(merge("bob", n=1))]
    )
    assert [one.digest for one in done.results] == [ann.digest] * 2


async def test_a_merge_that_is_renamed_to_a_taken_key_is_refused_at_once(
    cluster: KotobaCluster,
) -> None:
    bob = await cluster.execute_operation(merge("bob"))
    with pytest.raises(AlreadyExists) as refused:
        await cluster.execute_transaction(
            [
                FindingOperation(merge("ann"), ref="ann"),
                BatchOperation(UpdateNode(b"", {"email": "bob"}), refs={"cid": "ann"}),
            ]
        )
    assert refused.value.extra["existing"] == cid_text(bob.digest)


async def test_a_merge_finds_the_edge_that_the_transaction_creates(cluster: KotobaCluster) -> None:
    ends = {"source_cid": "ann", "target_cid": "ann"}
    wrote = CreateEdge("WROTE", b"", b"", {"role": "author"})
    done = await cluster.execute_transaction(
        [
            FindingOperation(merge("ann"), ref="ann"),
            BatchOperation(wrote, refs=ends),
            FindingOperation(MergeEdge(label="WROTE"), refs=ends),
            FindingOperation(MergeEdge(label="WROTE", key={"role": "author"}), refs=ends),
            FindingOperation(MergeEdge(label="WROTE", key={"role": "editor"}), refs=ends),
        ]
    )
    assert [one.created for one in done.results] == [True, True, False, False, True]


@pytest.mark.slow
async def test_a_merged_edge_has_its_key(cluster: KotobaCluster) -> None:
    """Also where it has another role by the time that it is changed."""
    ends = {"source_cid": by("ann"), "target_cid": by("ann")}
    ann = await cluster.execute_operation(merge("ann"))
    edge = await cluster.execute_operation(
        CreateEdge("WROTE", ann.digest, ann.digest, {"role": "author"})
    )
    merging = asyncio.ensure_future(
        asyncio.gather(
            *(
                cluster.execute_operation(
                    FindingOperation(
                        MergeEdge(label="WROTE", key={"role": "author"}, properties={"n": n}), ends
                    ),
                    timeout_ms=CONTENDED_MS,
                )
                for n in range(60)
            )
        )
    )
    for turn in range(1_000):
        if merging.done():
            break
        role: dict[str, Value] = {"role": "author" if turn % 2 else "editor"}
        await cluster.execute_operation(UpdateEdge(edge.digest, role, ann.digest))
    for one in await merging:
        query = Get(cids=(one.digest,))
        (then,) = (await cluster.execute_query(query, as_of=one.timestamp)).rows
        assert isinstance(then, Edge)
        assert then.properties["role"] == "author"


@pytest.mark.slow
async def test_a_locked_key_does_not_block_other_merges_of_the_batch(
    cluster: KotobaCluster,
) -> None:
    (index,) = cluster.node.default.indexes.known()
    held, transaction = unique_key(index.id, ["ann"]), (1, b"undecided")
    assert held is not None
    group = group_of(partition_of_key(held, cluster.node.router.partitions))
    locks = cluster.node.router.leading(group)[1].locks
    locks.acquire([(lock_of(held), LockKind.EXCLUSIVE)], transaction)
    batch = [FindingOperation(merge(email)) for email in ("ann", "bob", "cid")]
    ann, *others = await cluster.execute_batch(batch, timeout_ms=2_000)
    assert isinstance(ann, Conflict)
    assert created(others) == {True: 2}
    locks.release([(lock_of(held), LockKind.EXCLUSIVE)], transaction[1])


@pytest.mark.parametrize(
    "operation",
    [
        BatchOperation(CreateNode(("Person",), {"email": "ann"})),
        FindingOperation(merge("bob", number=1)),
    ],
)
async def test_a_retry_reports_an_unknown_outcome_while_an_earlier_attempt_may_commit(
    cluster: KotobaCluster,
    operation: BatchOperation | FindingOperation,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The connection is lost while the first try waits for who has the values now."""
    await cluster.declare_index("Person", "number", unique=True)
    await until(cluster, "ready")
    await cluster.execute_operation(merge("ann", number=1))
    at_home = Delivery._transact_at
    tries = 0

    async def losing(*given: Any) -> TransactionResult:
        nonlocal tries
        tries += 1
        if tries == 1:
            raise OutcomeUnknown("the connection was lost")
        return await at_home(*given)

    monkeypatch.setattr(Delivery, "_transact_at", losing)
    with pytest.raises(OutcomeUnknown):
        await cluster.execute_transaction([operation], idempotency_key="once")


async def test_a_key_swap_requires_both_keys_to_exist(cluster: KotobaCluster) -> None:
    """A key names who had it before, not who was just given it."""
    await cluster.execute_operation(merge("ann"))
    with pytest.raises(NotFound):
        await cluster.execute_transaction([renaming("ann", "bob"), renaming("bob", "ann")])


def wrote(ref: str | None = None, **key: Value) -> FindingOperation:
    ends = {"source_cid": by("ann"), "target_cid": by("ann")}
    return FindingOperation(MergeEdge(label="WROTE", key=key), ends, ref)


@pytest.mark.parametrize("key", [None, "once"])
async def test_keys_resolve_to_nodes_merged_earlier_in_the_batch(
    cluster: KotobaCluster, key: str | None
) -> None:
    batch = [FindingOperation(merge("ann")), wrote()]
    assert created(await cluster.execute_batch(batch, idempotency_key=key)) == {True: 2}


async def test_equal_numbers_are_the_same_edge_key(cluster: KotobaCluster) -> None:
    await cluster.execute_operation(merge("ann"))
    done = await cluster.execute_transaction([wrote(part=1), wrote(part=1.0), wrote(part=True)])
    assert [one.created for one in done.results] == [True, False, True]
    assert (await cluster.execute_operation(wrote(part=1.0))).digest == done.results[0].digest


async def test_a_merged_edge_may_be_deleted_and_merged_again(cluster: KotobaCluster) -> None:
    await cluster.execute_operation(merge("ann"))
    old = await cluster.execute_operation(wrote())
    done = await cluster.execute_transaction(
        [wrote("old"), BatchOperation(DeleteEdge(b""), refs={"cid": "old"}), wrote(), wrote()]
    )
    assert [one.digest == old.digest for one in done.results] == [True, True, False, False]
    assert [one.created for one in done.results] == [False, False, True, False]


async def test_a_transaction_does_not_change_the_key_by_which_it_merged_an_edge(
    cluster: KotobaCluster,
) -> None:
    """It would look for an editor, find none, and leave the author beside a new one."""
    await cluster.execute_transaction([FindingOperation(merge("ann")), wrote(role="author")])
    change = BatchOperation(UpdateEdge(b"", {"role": "editor"}), refs={"cid": "edge"})
    with pytest.raises(InvalidRequest, match="role") as refused:
        await cluster.execute_transaction([wrote("edge", role="author"), change])
    assert refused.value.extra["index"] == 1


async def test_merges_add_no_more_labels_than_a_node_may_have(cluster: KotobaCluster) -> None:
    key = by("ann").key
    others = tuple(f"L{number}" for number in range(1, cluster.config.limits.label_count_max))
    await cluster.execute_operation(MergeNode(label="Person", key=key, labels=others))
    with pytest.raises(InvalidRequest, match="labels"):
        await cluster.execute_operation(MergeNode(label="Person", key=key, labels=("More",)))


async def test_a_lookup_that_timed_out_gets_more_time(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    find_at = KeyOwners._find_at

    async def slowly(self: KeyOwners, group: int, keys: Any, deadline: float) -> Any:
        if deadline < within(3 * merges.LOOK_S):
            raise Overloaded("no response in time")
        return await find_at(self, group, keys, deadline)

    monkeypatch.setattr(KeyOwners, "_find_at", slowly)
    assert (await cluster.execute_operation(merge("ann"), timeout_ms=CONTENDED_MS)).created


async def add_parallel_edges(cluster: KotobaCluster, *roles: str) -> list[bytes]:
    ann = (await cluster.execute_operation(merge("ann"))).digest
    creations = [CreateEdge("WROTE", ann, ann, {"role": role}) for role in roles]
    return [(await cluster.execute_operation(creation)).digest for creation in creations]


async def years(cluster: KotobaCluster) -> Counter[Any]:
    edges = (await cluster.execute_query(FindEdges())).rows
    return Counter(edge.properties.get("year") for edge in edges if isinstance(edge, Edge))


def dated(**key: Value) -> FindingOperation:
    return FindingOperation(
        MergeEdge(label="WROTE", key=key, properties={"year": 2020}), wrote().keys
    )


def another_edge() -> FindingOperation:
    return FindingOperation(CreateEdge("WROTE", b"", b"", {"role": "editor"}), wrote().keys)


@pytest.mark.parametrize("key", [None, "once"])
async def test_a_merge_does_not_change_one_of_several_matching_edges(
    cluster: KotobaCluster, key: str | None
) -> None:
    oldest, *_ = await add_parallel_edges(cluster, "author", "author", "editor")
    with pytest.raises(InvalidRequest, match="several parallel edges"):
        await cluster.execute_operation(dated(), idempotency_key=key)
    batch = [wrote(), dated(), dated(), dated(role="author"), wrote("ref"), dated(role="editor")]
    found, *refused, changed = await cluster.execute_batch(batch, idempotency_key=key and "batch")
    assert isinstance(found, OperationResult)
    assert found.digest == oldest
    assert [type(outcome) for outcome in refused] == [InvalidRequest] * 4
    assert isinstance(changed, OperationResult)
    assert await years(cluster) == {None: 2, 2020: 1}


@pytest.mark.parametrize(
    ("stored", "operations"),
    [
        (2, [dated()]),
        (2, [wrote("ref")]),
        (2, [wrote(), dated()]),
        (1, [another_edge(), dated()]),
        (1, [dated(), another_edge(), dated()]),
        (1, [wrote(role="editor"), dated()]),
        (0, [another_edge(), another_edge(), dated()]),
        (0, [dated(), another_edge(), dated()]),
    ],
)
async def test_a_transaction_counts_its_own_edges_among_the_matches(
    cluster: KotobaCluster, stored: int, operations: list[FindingOperation]
) -> None:
    await add_parallel_edges(cluster, *["author"] * stored)
    with pytest.raises(InvalidRequest, match="several parallel edges") as refused:
        await cluster.execute_transaction(operations)
    assert refused.value.extra["index"] == len(operations) - 1
    assert await years(cluster) == Counter({None: stored})


async def test_a_merge_changes_the_only_edge_that_its_transaction_leaves(
    cluster: KotobaCluster,
) -> None:
    first, second = await add_parallel_edges(cluster, "author", "author")
    await cluster.execute_transaction([wrote(), BatchOperation(DeleteEdge(first)), dated()])
    assert await years(cluster) == {2020: 1}
    await cluster.execute_transaction([BatchOperation(DeleteEdge(second)), another_edge(), dated()])
    assert await years(cluster) == {2020: 1}


async def test_a_retry_is_not_refused_for_the_parallel_edge_that_it_created(
    cluster: KotobaCluster,
) -> None:
    await add_parallel_edges(cluster, "author")
    operations = [dated(), another_edge()]
    done = await cluster.execute_transaction(operations, idempotency_key="once")
    assert await cluster.execute_transaction(operations, idempotency_key="once") == done
