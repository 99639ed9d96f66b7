"""Tests that indexed queries return the same results as scans, and read less."""

from random import Random
from typing import cast

import pytest
from msgspec import structs

from cluster_core.common.config import LimitConfig
from cluster_core.errors import TooLarge
from cluster_core.graph.model.records import VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.scan import local_index
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.plan import (
    GROUP_BY_LABEL,
    AllOf,
    AnyOf,
    Comparison,
    Count,
    FindEdges,
    FindNodes,
    Operator,
    OrderBy,
    Where,
)
from cluster_core.scan.results import CountRow, QueryResult
from cluster_core.scan.task_context import TaskContext
from cluster_core.scan.tasks import Access, Budget
from tests.cluster_core.query.two_nodes import PARTITIONS, TwoNodes
from tests.simulation.harness.eager_spans import eager_spans

LONG = "y" * 600
VALUES: list[Value] = [None, False, True, -3, 0, 2, 2.5, 7, "a", "ab", "b", LONG + "1", LONG + "2"]
OPERATORS: list[Operator] = ["eq", "ne", "lt", "le", "gt", "ge", "in", "starts_with", "exists"]


def crowd(random: Random, size: int = 40) -> TwoNodes:
    """Vertices and edges with few different values, indexed on all of them, some changed since."""
    cluster = TwoNodes()

    def some() -> dict[str, Value]:
        drawn = {name: random.choice(VALUES) for name in ("p", "q")}
        return {name: value for name, value in drawn.items() if value is not None}

    vertices = [
        cluster.add_vertex("A", *random.choice([(), ("B",)]), **some()) for _ in range(size)
    ]
    building = [cluster.begin_index(*on) for on in [("A", "p"), ("A", "q"), ("K", "p")]]
    edges = [
        cluster.add_edge("K", random.choice(vertices), random.choice(vertices), **some())
        for _ in range(size)
    ]
    for index in building:
        cluster.finish_index(index)
    for digest in random.sample(vertices + edges, size // 3):
        cluster.update(digest, **some())
    for digest in random.sample(edges, size // 10):
        cluster.delete(digest)
    return cluster


def some_condition(random: Random) -> Where | None:
    def comparison() -> Comparison:
        op, name = random.choice(OPERATORS), random.choice("ppq")
        if op == "in":
            return Comparison(name, op, cast("Value", random.sample(VALUES, 3)))
        if op == "exists":
            return Comparison(name, op, random.choice([True, False]))
        if op == "starts_with":
            return Comparison(name, op, random.choice(["a", "", LONG]))
        return Comparison(name, op, random.choice(VALUES[1:]))

    shape = random.random()
    if shape < 0.2:
        return None
    if shape < 0.6:
        return comparison()
    joined = AllOf if shape < 0.8 else AnyOf
    return joined((comparison(), comparison()))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
async def test_pages_are_the_same_with_and_without_indexes(seed: int) -> None:
    """Also when the index comes or goes between two pages of one cursor."""
    random = Random(seed)
    cluster = crowd(random)
    known = cluster.alpha.known
    for _ in range(40):
        where, limit = some_condition(random), random.choice([1, 3, 10, 100])
        orders = [OrderBy(name, random.random() < 0.5) for name in random.sample("pq", 2)]
        order_by = tuple(orders[: random.choice([0, 1, 1, 2])])
        query: FindNodes | FindEdges
        if random.random() < 0.7:
            labels = random.choice([("A",), ("A",), ("B", "A")])
            query = FindNodes(labels=labels, where=where, order_by=order_by, limit=limit)
        else:
            query = FindEdges(label="K", where=where, order_by=order_by, limit=limit)
        while True:
            cluster.alpha.known = []
            expected = await cluster.ask(query)
            cluster.alpha.known = known
            result = await cluster.ask(query)
            assert result.rows == expected.rows
            assert result.cursor == expected.cursor
            if result.cursor is None:
                break
            query = structs.replace(query, cursor=result.cursor)
        count = some_count(random, where)
        counted = await cluster.ask(count)
        cluster.alpha.known = []
        assert told(await cluster.ask(count)) == told(counted)
        cluster.alpha.known = known


@pytest.mark.parametrize("descending", [False, True])
async def test_ordered_pages_among_dead_spans_are_those_of_a_scan(descending: bool) -> None:
    random, cluster = Random(1), TwoNodes()
    for node in cluster.rpc.values():
        node.record_cache.dead_spans._now = lambda: cluster.now
    index(cluster, "A", "p")
    known, values = cluster.alpha.known, [*VALUES[1:], *range(30), *[5] * 30]
    with eager_spans():
        for _ in range(3):
            for digest in [cluster.add_vertex("A", p=random.choice(values)) for _ in range(150)][
                15:
            ]:
                cluster.delete(digest)
            query = FindNodes(labels=("A",), order_by=(OrderBy("p", descending),), limit=7)
            cluster.alpha.known = []
            expected = (await cluster.ask(structs.replace(query, limit=100))).rows
            cluster.alpha.known = known
            for at in range(0, len(expected), 7):
                page = await cluster.ask(query)
                assert page.rows == expected[at : at + 7]
                query = structs.replace(query, cursor=page.cursor)
    assert cluster.alpha.record_cache.dead_spans.count


def some_count(random: Random, where: Where | None) -> Count:
    group_by = random.choice([None, "p", "p", "q", GROUP_BY_LABEL])
    if random.random() < 0.5:
        labels = random.choice([(), ("A",), ("A",), ("B", "A")])
        return Count(labels=labels, where=where, group_by=group_by)
    return Count(of="edges", label=random.choice([None, "K"]), where=where, group_by=group_by)


def told(result: QueryResult) -> list[tuple[str, int]]:
    """1, 1.0 and True are not the same to a reader."""
    return [(repr(row.group), row.count) for row in cast("list[CountRow]", result.rows)]


@pytest.fixture
def people() -> TwoNodes:
    """240 people, ten of each age from 20 to 43, and as many things."""
    cluster = TwoNodes()
    for number in range(240):
        cluster.add_vertex("Person", age=20 + number % 24, name=f"n{number:04}")
        cluster.add_vertex("Thing", age=20 + number % 24)
    return cluster


def index(cluster: TwoNodes, label: str, name: str) -> None:
    cluster.finish_index(cluster.begin_index(label, name))


async def test_statistics_name_the_index(people: TwoNodes) -> None:
    where = Comparison("age", "eq", 30)
    query = FindNodes(labels=("Person",), where=where)
    assert (await people.ask(query)).statistics.index == "Person"
    index(people, "Person", "age")
    assert (await people.ask(query)).statistics.index == "Person.age"
    assert (await people.ask(FindNodes(where=where))).statistics.index is None


async def test_an_index_is_not_used_at_timestamps_before_it_was_complete(people: TwoNodes) -> None:
    query = FindNodes(labels=("Person",), where=Comparison("age", "eq", 30))
    building = people.begin_index("Person", "age")
    before = people.now
    ready = people.finish_index(building)
    assert (await people.ask(query, at=before)).statistics.index == "Person"
    assert (await people.ask(query, at=ready.since)).statistics.index == "Person.age"
    assert len((await people.ask(query, at=before)).rows) == 10


async def test_a_label_scan_reads_only_entities_with_the_label(people: TwoNodes) -> None:
    scan = await people.ask(Count(where=Comparison("age", "exists")))
    by_label = await people.ask(Count(labels=("Person",), where=Comparison("age", "exists")))
    only_label = await people.ask(Count(labels=("Person",)))
    assert scan.statistics.scanned == 480
    assert by_label.statistics.scanned == 2 * 240, "an entry and a record each"
    assert only_label.statistics.scanned == 240, "an entry each"
    assert cast("CountRow", only_label.rows[0]).count == 240


async def test_an_equality_lookup_reads_only_matching_entities(people: TwoNodes) -> None:
    index(people, "Person", "age")
    query = FindNodes(labels=("Person",), where=Comparison("age", "eq", 30))
    assert (await people.ask(query)).statistics.scanned == 20
    counted = await people.ask(Count(labels=("Person",), where=Comparison("age", "lt", 30)))
    assert counted.statistics.scanned == 100
    assert cast("CountRow", counted.rows[0]).count == 100


async def test_a_count_by_value_reads_the_entries_and_one_record_of_each_value(
    people: TwoNodes,
) -> None:
    index(people, "Person", "age")
    counted = await people.ask(Count(labels=("Person",), group_by="age"))
    assert told(counted) == [(str(age), 10) for age in range(20, 44)]
    assert counted.statistics.index == "Person.age"
    assert 240 < counted.statistics.scanned <= 240 + 24 * PARTITIONS
    some = Count(labels=("Person",), where=Comparison("age", "ge", 40), group_by="age")
    assert told(await people.ask(some)) == [(str(age), 10) for age in range(40, 44)]
    assert people.alpha.requests == 2, "one for each count, to the other node"


async def test_a_count_by_value_stops_at_its_bounds(people: TwoNodes) -> None:
    index(people, "Person", "age")
    query = Count(labels=("Person",), group_by="age")
    with pytest.raises(TooLarge):
        await people.ask(query, limits=LimitConfig(query_rows_max=23))
    cut = await people.ask(query, limits=LimitConfig(query_scanned_max=50))
    assert (cut.truncated, cut.bound) == (True, "scanned")


async def test_edges_are_counted_by_label_without_reading_them(people: TwoNodes) -> None:
    first, *others = list(people.graph.vertices)[:10]
    for number, other in enumerate(others):
        people.add_edge("K" if number % 3 else "L\N{LATIN SMALL LETTER E WITH ACUTE}", first, other)
    counted = await people.ask(Count(of="edges", group_by=GROUP_BY_LABEL))
    assert told(counted) == [("'K'", 6), ("'L\N{LATIN SMALL LETTER E WITH ACUTE}'", 3)]
    assert (counted.statistics.scanned, counted.statistics.index) == (9, GROUP_BY_LABEL)


@pytest.mark.parametrize("descending", [False, True])
async def test_an_ordered_limit_reads_only_the_first_entries(
    people: TwoNodes, descending: bool
) -> None:
    index(people, "Person", "name")
    order = (OrderBy("name", descending),)
    query = FindNodes(labels=("Person",), order_by=order, limit=5)
    result = await people.ask(query)
    names = [row.properties["name"] for row in result.rows]  # type: ignore[union-attr]
    firsts = range(239, 234, -1) if descending else range(5)
    assert names == [f"n{number:04}" for number in firsts]
    # At most all entries (an engine hands them over 64 at a time), and of each node the records of
    # five rows and of the next one in each partition.
    assert result.statistics.scanned <= 240 + 2 * 5 + 6
    assert result.statistics.index == "Person.name"


async def test_a_lookup_opens_a_scan_only_in_settled_partitions_with_an_entry(people, monkeypatch):
    index(people, "Person", "name")
    scanned, entries = [], local_index._entries

    def recording(access, begin, end, partition, work):
        scanned.append(partition)
        return entries(access, begin, end, partition, work)

    monkeypatch.setattr(local_index, "_entries", recording)
    for node in people.rpc.values():
        node.is_settled = True
    where = Comparison("name", "in", ["absent", "n0007"])
    (row,) = (await people.ask(FindNodes(labels=("Person",), where=where))).rows
    assert row.properties["name"] == "n0007"
    assert set(scanned) == {people.home(row.digest)}


@pytest.mark.parametrize("is_settled", [False, True])
async def test_a_scan_of_an_index_being_dropped_falls_back_to_the_label_index(
    people: TwoNodes, is_settled: bool
) -> None:
    for node in people.rpc.values():
        node.is_settled = is_settled
    building = people.begin_index("Person", "age")
    ready = people.finish_index(building)
    people.drop_index(ready, known=False)
    for query in (
        FindNodes(labels=("Person",), where=Comparison("age", "eq", 30)),
        FindNodes(labels=("Person",), where=Comparison("age", "in", [29, 31]), limit=20),
        FindNodes(labels=("Person",), order_by=(OrderBy("age"),), limit=10),
        FindNodes(labels=("Person",), order_by=(OrderBy("age", True),), limit=10),
    ):
        result = await people.ask(query)
        assert len(result.rows) >= 10
        assert result.statistics.index == "Person"
    counted = await people.ask(Count(labels=("Person",), where=Comparison("age", "eq", 30)))
    assert cast("CountRow", counted.rows[0]).count == 10
    assert counted.statistics.index == "Person"
    grouped = await people.ask(Count(labels=("Person",), group_by="age"))
    assert told(grouped) == [(str(age), 10) for age in range(20, 44)]
    assert grouped.statistics.index == "Person"


def test_a_scan_is_refused_if_its_index_is_dropped_between_two_batches(people: TwoNodes) -> None:
    ready = people.finish_index(people.begin_index("Person", "age"))
    host = people.rpc[people.alpha.serving_node(0)]
    work = TaskContext(host, ReadPoint(people.now), Budget(1_000, 1_000), [])
    access = Access(label="Person", index=ready.id, ranges=[(b"", b"\xff")])
    batches = local_index.entry_batches(access, VERTEX, 0, work)
    assert next(batches)
    people.drop_index(ready)
    with pytest.raises(local_index.IndexRefused):
        list(batches)


async def test_a_range_with_very_many_entries_is_read_by_digest(
    people: TwoNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    index(people, "Person", "age")
    monkeypatch.setattr(local_index, "COLLECT_MAX", 20)
    query = FindNodes(labels=("Person",), where=Comparison("age", "ge", 30), limit=3)
    result = await people.ask(query)
    assert len(result.rows) == 3
    assert result.statistics.index == "Person"


async def test_an_index_page_that_exhausts_the_budget_is_flagged(people: TwoNodes) -> None:
    index(people, "Person", "age")
    where = Comparison("name", "eq", "n0239")
    query = FindNodes(labels=("Person",), where=where, order_by=(OrderBy("age"),))
    result = await people.ask(query, limits=LimitConfig(query_scanned_max=100))
    assert result.bound == "scanned"
    assert result.truncated


async def test_an_eventual_read_skips_outdated_index_entries(people: TwoNodes) -> None:
    """The entry says one value, the record already another one: there it will be met again."""
    index(people, "Person", "age")
    (row,) = (
        await people.ask(FindNodes(labels=("Person",), where=Comparison("name", "eq", "n0007")))
    ).rows
    people.update(row.digest, name="n0007", age=1_000)  # type: ignore[union-attr]
    point = ReadPoint(people.now, skip_intents=True)
    query = FindNodes(labels=("Person",), order_by=(OrderBy("age", True),), limit=2)
    rows = (await people.ask(query, point=point)).rows
    assert [each.properties["age"] for each in rows] == [1_000, 43]  # type: ignore[union-attr]
    counted = await people.ask(Count(labels=("Person",), group_by="age"), point=point)
    assert ("1000", 1) in told(counted)
    assert sum(count for _, count in told(counted)) == 240
