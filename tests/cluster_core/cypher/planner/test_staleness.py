"""Tests that a plan outlives its samples, but no change of an index and no large change of data."""

from unittest.mock import Mock

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.reads import statistics
from cluster_core.coordinator.statements.reads.statistics import Sample
from cluster_core.cypher.planner.staleness import PlanBasis
from cluster_core.cypher.prepared import variants
from cluster_core.cypher.store import GraphStatistics
from cluster_core.scan.plan import Comparison
from tests.cluster_core.cypher.town import NO_CACHE, plan_of, resample, rows_of

OWNERS = "MATCH (p:Person {name: $name})-[:OWNS]->(c:Car) WHERE c.year IN $years RETURN c"


def people(count, ages=(1, 2, 3, 4), **fields):
    sample = Sample(count, [{"age": age} for age in ages])
    return GraphStatistics({"Person": sample}, {}, (), **fields)


@pytest.mark.parametrize(
    ("before", "after", "is_kept"),
    [(100, 200, True), (100, 201, False), (100, 50, True), (100, 49, False), (0, 3, False)],
)
def test_a_count_may_double_or_halve(before, after, is_kept):
    basis = PlanBasis(people(before))
    assert basis.recording.nodes["Person"].count == before
    assert basis.revalidate(people(after)) is is_kept


def test_slow_growth_adds_up():
    basis = PlanBasis(people(100))
    assert basis.recording.nodes["Person"].count == 100
    assert [basis.revalidate(people(count)) for count in (140, 180, 220)] == [True, True, False]


@pytest.mark.parametrize(
    ("estimate", "is_kept"),
    [
        (lambda sample: sample.count, True),
        (lambda sample: sample.per_value("name"), True),
        (lambda sample: sample.per_value("age"), False),
        (lambda sample: sample.matching(Comparison("age", "eq", 1)), False),
    ],
)
def test_only_the_estimates_that_the_planner_used_matter(estimate, is_kept):
    basis = PlanBasis(people(100))
    estimate(basis.recording.nodes["Person"])
    assert basis.revalidate(people(100, ages=(1, 1, 1, 1))) is is_kept


@pytest.mark.parametrize("field", ["epoch", "cached"])
def test_statistics_from_another_source_make_a_plan_stale(field):
    assert not PlanBasis(people(1, **{field: object()})).revalidate(people(1, **{field: object()}))


@pytest.fixture
async def server(monkeypatch):
    """A server that draws new samples for every statement."""
    monkeypatch.setattr(statistics, "SAMPLE_TTL_S", (0.0, 0.0))
    server = KotobaCluster("node1", ClusterConfig(partition_count=1, storage=NO_CACHE))
    await server.start("node1:1")
    try:
        await server.ready()
        yield server
    finally:
        await server.stop()


async def test_a_plan_and_its_variants_are_kept_until_a_resample(server, monkeypatch):
    async def plans_made():
        planner.reset_mock()
        for length in (10, 1_000):
            assert await rows_of(server, OWNERS, name="Ada", years=list(range(length)))
        return planner.call_count

    monkeypatch.setattr(variants, "plan_statement", planner := Mock(wraps=variants.plan_statement))
    await rows_of(server, "CREATE (:Person {name: 'Ada'})-[:OWNS]->(:Car {year: 1})")
    assert await plans_made() == 2
    assert await plans_made() == 0
    await rows_of(server, "CREATE (:Person {name: 'Bob'})")
    assert await plans_made() == 0
    await resample(server)
    assert await plans_made() == 2


async def test_a_plan_follows_the_schema(server):
    async def access_path():
        first, *_ = await plan_of(server, "PROFILE MATCH (p:Person {id: $id}) RETURN p", id=1)
        return first.name

    await rows_of(server, "UNWIND range(1, 200) AS id CREATE (:Person {id: id})")
    assert await access_path() == "NodeScan"
    await rows_of(server, "CREATE CONSTRAINT ids FOR (p:Person) REQUIRE p.id IS UNIQUE")
    assert await access_path() == "NodeUniqueIndexSeek"
    await rows_of(server, "DROP CONSTRAINT ids")
    assert await access_path() == "NodeScan"


@pytest.mark.parametrize(
    ("growth", "start"),
    [
        ("(:Person)-[:OWNS]->(:Bike)", "Car"),
        ("(:Firm)-[:OWNS]->(:Car)", "Person"),
    ],
)
async def test_a_graph_that_grows_from_empty_gets_new_plans(server, growth, start):
    statement = "PROFILE MATCH (p:Person)-[:OWNS]->(c:Car) RETURN p, c"
    await rows_of(server, statement)
    await rows_of(server, f"UNWIND range(1, 500) AS id CREATE {growth}")
    first, *_ = await plan_of(server, statement)
    assert (first.name, start in first.details) == ("NodeScan", True)


@pytest.mark.parametrize(
    "lookup",
    [
        "MATCH (:Thing)-[f:FACT {uuid: uuid}]->() WHERE f.tenant IN ['one']",
        "MATCH (f:Thing {tenant: 'one', uuid: uuid})",
        "MERGE (f:Thing {tenant: 'one', uuid: uuid})",
    ],
)
async def test_the_store_reads_the_most_selective_index(server, lookup):
    for element in ("(x:Thing)", "()-[x:FACT]-()"):
        for name in ("tenant", "uuid"):
            await rows_of(server, f"CREATE INDEX FOR {element} ON (x.{name})")
    await rows_of(server, "CALL db.awaitIndexes()")
    await rows_of(
        server,
        """UNWIND range(1, 500) AS i
        CREATE (n:Thing {tenant: 'one', uuid: i})-[:FACT {tenant: 'one', uuid: i}]->(n)""",
    )
    result = await server.execute_cypher(f"UNWIND [3, 4, 5] AS uuid {lookup} RETURN f.uuid")
    assert (sorted(result.rows), result.scanned < 50) == ([[3], [4], [5]], True)
