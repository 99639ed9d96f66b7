"""A restricted user learns no hidden data from plans, counters, searches, hashes or procedures."""

import inspect
import math
import re
from pathlib import Path

import pytest
from msgspec.structs import replace

import cluster_core
from cluster_core.columns.reads.restricted import RestrictedView
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution import retry
from cluster_core.coordinator.statements.execution.services.index_search import IndexSearch
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.execution.store.reads import StoreReads
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher import engine
from cluster_core.cypher.procedures.registry import GRAPH_FUNCTIONS, PROCEDURES
from cluster_core.cypher.procedures.restricted import OPEN_TO_RESTRICTED
from cluster_core.cypher.procedures.signatures import Procedure
from cluster_core.errors import Forbidden, RequestError, Terminated, TooLarge
from cluster_core.graph.model import masking
from tests.cluster_core.cypher.restricted.pruned_copy import client_of, denying
from tests.cluster_core.cypher.town import NO_CACHE, steps_of
from tests.cluster_core.single_node import single_node

POLICY = denying(
    ("traverse", "nodes", "Secret"),
    ("read", "nodes", None, "salary"),
    ("read", "nodes", "Boss", "bio"),
)
STAFF = [
    "UNWIND range(1, 30) AS i CREATE (:Person {id: i, team: i % 6, bio: 'a long life at sea'})",
    "UNWIND range(1, 3) AS i CREATE (:Person:Secret {bio: 'sea'}), (:Person:Boss {bio: 'sea'})",
    "MATCH (a:Person), (b:Person) WHERE b.id = a.id + 1 CREATE (a)-[:KNOWS]->(b) SET a.salary = 7",
]


@pytest.fixture
async def node():
    async with single_node(ClusterConfig(partition_count=3)) as node:
        for statement in STAFF:
            await node.execute_cypher(statement)
        await node.execute_cypher("CALL db.resampleOutdatedIndexes()")
        yield node


def restricted(node, text):
    return node.execute_cypher(text, client=client_of(POLICY))


async def test_a_search_drops_hits_before_its_limit(node):
    await node.execute_cypher("CREATE FULLTEXT INDEX bios FOR (p:Person) ON EACH [p.bio]")
    await node.execute_cypher("CALL db.awaitIndexes()")
    search = (
        "CALL db.index.fulltext.queryNodes('bios', 'sea', {limit: 2}) YIELD node RETURN node.id"
    )
    assert (await node.execute_cypher(search)).rows == [[None], [None]]
    assert [type(row[0]) for row in (await restricted(node, search)).rows] == [int, int]


async def test_a_vector_search_neither_finds_nor_filters_by_hidden_data(node):
    for statement in (
        "MATCH (p:Person) SET p.v = [1.0, coalesce(p.id, 0) / 10.0]",
        "CREATE VECTOR INDEX near FOR (p:Person) ON p.v WITH [p.bio]",
        "CALL db.awaitIndexes()",
    ):
        await node.execute_cypher(statement)
    for where, visible in ("", [[1, None], [2, None]]), ("WHERE p.bio = 'sea'", []):
        text = f"""MATCH (p:Person) SEARCH p IN (VECTOR INDEX near FOR [1, 0] {where} LIMIT 2)
        RETURN p.id, p.salary"""
        assert (await node.execute_cypher(text)).rows == [[None, None]] * 2
        assert (await restricted(node, text)).rows == visible


@pytest.mark.usefixtures("patient_statements")
@pytest.mark.parametrize("cached_cost_min", [0, math.inf], ids=["cache", "store"])
async def test_every_part_of_a_streamed_result_has_the_policy(node, cached_cost_min, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", cached_cost_min)
    text = "MATCH (p:Person) UNWIND range(1, 400) AS i RETURN p, p.salary"
    parts = [await node.execute_cypher(text, stream=True, client=client_of(POLICY))]
    while parts[-1].rest is not None:
        parts.append(await parts[-1].rest.next())
    rows = [row for part in parts for row in part.rows]
    assert len(parts) > 1
    assert len(rows) == 33 * 400
    assert not any(salary or "salary" in person.record.properties for person, salary in rows)
    assert {part.scanned for part in parts} == {0}


@pytest.mark.usefixtures("patient_statements")
async def test_the_order_of_rows_does_not_depend_on_a_hidden_value(node, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    for statement in (
        "UNWIND range(1, 8) + range(901, 990) AS price CREATE (:Deal {price: price})",
        "UNWIND range(1, 20) AS i CREATE (:Deal:Secret {price: 500})",
        "CREATE INDEX FOR (d:Deal) ON (d.price)",
        "CALL db.awaitIndexes()",
    ):
        await node.execute_cypher(statement)
    node.node.default.statements.columns._discard()  # so that all of it is in the next base
    text = "MATCH (d:Deal) WHERE d.price <= %d RETURN d.price"
    below, above = [(await restricted(node, text % guess)).rows for guess in (499, 500)]
    assert len(below) == 8
    assert below == above


async def test_a_plan_does_not_depend_on_a_hidden_value(node):
    async def shapes(client):
        text = "EXPLAIN MATCH (a:Person {salary: %d})-[:KNOWS]->(b:Person {team: 1}) RETURN b.id"
        plans = [(await node.execute_cypher(text % guess, client=client)).plan for guess in (7, 8)]
        return {repr([(step.name, step.variables) for step in steps_of(plan)]) for plan in plans}

    assert [len(await shapes(None)), len(await shapes(client_of(POLICY)))] == [2, 1]


async def test_estimates_and_counters_are_zero(node):
    text = "MATCH (p:Person) RETURN count(p)"
    result, explained = await restricted(node, text), await restricted(node, f"EXPLAIN {text}")
    assert (result.rows, result.scanned) == ([[33]], 0)
    assert {step.estimated_rows for step in steps_of(explained.plan)} == {0}
    own = await restricted(node, "CALL kotoba.statements() YIELD rowsRead, plan RETURN *")
    assert own.rows == [[None, 0]] * 2


async def test_a_hidden_name_looks_like_an_unknown_one(node):
    for label in "Secret", "Unknown":
        result = await restricted(node, f"MATCH (n:{label}) RETURN n")
        assert (result.rows, [*result.notifications]) == ([], [])


async def test_the_version_confirms_no_guess(node):
    ((person,),) = (await restricted(node, "MATCH (p:Person {id: 1}) RETURN p")).rows
    assert person.record.version == person.record.digest
    assert "salary" not in person.record.properties


async def test_a_new_policy_terminates_an_open_transaction(node):
    client = client_of(None)
    transaction = node.begin_cypher(client=client)
    client.principal = client_of(POLICY).principal
    try:
        rows = (await transaction.run("MATCH (p) RETURN max(p.salary)")).rows
    except Terminated as error:
        rows = error.detail
    transaction.rollback()
    assert "read privileges have changed" in rows


async def _all_hits(_search, found, *_):
    return [hit for hit in found if not hit[0].deleted]


def _with_real_version(entity, *, version, properties):
    return replace(entity, properties=properties)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("check", "mutation"),
    [
        (test_a_search_drops_hits_before_its_limit, (IndexSearch, "_without_hidden", _all_hits)),
        (test_a_plan_does_not_depend_on_a_hidden_value, (StoreReads, "is_restricted", False)),
        (test_estimates_and_counters_are_zero, (retry, "with_zero_estimates", lambda plan: plan)),
        (test_estimates_and_counters_are_zero, (Usage, "forget_reads", lambda _: None)),
        (test_the_version_confirms_no_guess, (masking, "replace", _with_real_version)),
        (
            test_a_new_policy_terminates_an_open_transaction,
            (Activity, "require_same_policy", lambda *_: None),
        ),
    ],
)
async def test_each_mutant_opens_its_channel(node, check, mutation, monkeypatch):
    monkeypatch.setattr(*mutation)
    with pytest.raises((AssertionError, RequestError)):
        await check(node)


async def test_hidden_entries_do_not_add_up_toward_the_scan_limit():
    limits, text = LimitConfig(query_scanned_max=200), "MATCH (p:Person {id: %d}) RETURN p.id"
    config = ClusterConfig(partition_count=1, limits=limits, storage=NO_CACHE)
    async with single_node(config) as node:
        await node.execute_cypher(
            "UNWIND range(1, 30) AS i CREATE (:Person {id: 1}), (:Person:Secret {id: 2})"
        )
        visible, hidden = (" UNION ALL ".join([text % guess] * 8) for guess in (1, 2))
        assert (await restricted(node, hidden)).rows == []
        with pytest.raises(TooLarge):
            await node.execute_cypher(hidden)
        with pytest.raises(TooLarge):
            await restricted(node, visible)


async def test_an_explicit_transaction_has_the_policy(node):
    for options in {"read_only": True}, {}, {"isolation": "read-committed"}:
        transaction = node.begin_cypher(client=client_of(POLICY), **options)
        for _ in range(2):
            result = await transaction.run("MATCH (p) RETURN count(p), max(p.salary)")
            assert result.rows == [[33, None]]
        await transaction.commit()


@pytest.mark.parametrize(
    "text",
    [
        "PROFILE MATCH (n) RETURN n",
        "MATCH (n) SET n.seen = true",
        "CREATE ()",
        "CREATE INDEX FOR (n:Person) ON (n.salary)",
        "CALL algo.pageRank({})",
        "CALL db.cdc.earliest()",
        "CALL apoc.export.json.all(null, {stream: true})",
        "RETURN gds.graph.exists('g')",
        "MATCH (n) RETURN gds.graph.project('g', n)",
        "CALL acme.new()",
    ],
)
async def test_all_that_has_not_opted_in_is_forbidden(text, monkeypatch):
    monkeypatch.setitem(PROCEDURES, "acme.new", Procedure("acme.new", {}, {}, None))
    requirements = (await engine.prepare(text, LimitConfig())).requirements
    with pytest.raises(Forbidden, match="only a part of `neo4j`"):
        requirements.authorize(client_of(POLICY).principal, "neo4j")


async def test_dynamic_cypher_opens_no_procedure(node):
    with pytest.raises(RequestError, match="only a part"):
        await restricted(node, "CALL apoc.cypher.run('CALL db.cdc.earliest()', {})")


def test_exactly_the_listed_procedures_have_opted_in():
    procedures = *PROCEDURES.values(), *GRAPH_FUNCTIONS.values()
    opted_in = {procedure.name for procedure in procedures if procedure.privilege == "match"}
    assert opted_in == OPEN_TO_RESTRICTED


@pytest.mark.parametrize(
    ("plain", "restricting", "harmless"),
    [
        (
            SnapshotReader,
            RestrictedReader,
            """release_memory speculate abandon_speculation end_speculation refresh advance
            prolong point read_through stands make_lasting suspend for_procedure
            indexes_on ranks peek_owners unfiltered_entities unfiltered_adjacent""",
        ),
        (
            GraphView,
            RestrictedView,
            """close own_elements own_last limit_batches sizes hold hold_vertices hold_edges
            begin_streaming tolerate rows have_kinds within texts decode_kind gather_kind decoded
            values_around can_index probe_index usable_index lookup""",
        ),
    ],
    ids=["store", "cache"],
)
def test_a_new_way_to_read_must_apply_the_policy(plain, restricting, harmless):
    """The harmless methods return no data, only by way of the others, or only to a commit."""
    methods = {name for name, member in vars(plain).items() if inspect.isfunction(member)}
    inherited = {name for name in methods - vars(restricting).keys() if name[0] != "_"}
    assert inherited == set(harmless.split())


def test_only_constraints_deletions_and_commits_read_past_the_policy():
    call = re.compile(r"\.(peek_owners|unfiltered_\w+)|unfiltered=")
    sources = Path(cluster_core.__file__).parent.rglob("*.py")
    assert {path.stem for path in sources if call.search(path.read_text("utf-8"))} == {
        *("uniqueness", "edge_uniqueness", "restricted_deletion"),
        *("statement_snapshots", "writes", "elements"),
    }
