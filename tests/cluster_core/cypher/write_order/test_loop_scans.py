"""Tests that a call loop scans once, and that each row still sees the calls so far."""

from contextlib import nullcontext
from random import Random

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.writes import seek_directory
from cluster_core.cypher.write_order import loop_scans
from cluster_core.errors import KotobaError
from tests.cluster_core.cypher.town import resample, rows_of
from tests.cluster_core.single_node import single_node
from tests.seeds import reported_seed

pytestmark = pytest.mark.asyncio(loop_scope="module")

PEOPLE = """UNWIND range(0, $count - 1) AS id
    CREATE (p:Person {id: id, name: 'n' + id % $names, tags: ['n' + id % 3, 'n' + id % 5]})
    CREATE (p)-[:KNOWS {id: id, name: p.name}]->(p)"""
MERGE = """UNWIND $rows AS row
    CALL apoc.merge.node(['Person'], {id: row.id}, {name: row.name, boss: row.boss}) YIELD node"""
CREATE = "UNWIND $rows AS row CALL apoc.create.node(['Person'], row) YIELD node"
DYNAMIC = """UNWIND $rows AS row
    CALL apoc.cypher.doIt(row.change + ' RETURN count(*)', {row: row}) YIELD value"""
PERSON = "MATCH (p:Person {id: row.id})"
CHANGES = [
    "CREATE (p:Person {id: row.id + 100, name: row.name})-[:KNOWS {id: 99, name: row.name}]->(p)",
    "CREATE (:Other {id: row.id, name: row.name})",
    "MATCH (p:Other {id: row.id}) SET p:Person",
    f"{PERSON} SET p.name = row.name, p.tags = [row.boss]",
    f"{PERSON} REMOVE p.name",
    f"{PERSON} REMOVE p:Person",
    f"{PERSON} DETACH DELETE p",
    "MATCH ()-[r:KNOWS {id: row.id}]->() SET r.name = row.name",
    "MATCH ()-[r:KNOWS {id: row.id}]->() DELETE r",
]
PATTERNS = [
    "MATCH (p:Person) WHERE toUpper(p.name) = toUpper(row.boss)",
    "MATCH (p:Person) WHERE toUpper(p.name) = toUpper(row.boss) AND p.id < 6",
    "MATCH (p:Person) WHERE toUpper(p.name) = toUpper(row.boss) AND p.id > row.id",
    "MATCH (p) WHERE toUpper(p.name) IN [toUpper(row.boss), toUpper(row.name)]",
    "MATCH (p:Person) WHERE row.boss IN p.tags",
    "MATCH (p:Person) WHERE toUpper(p.name) = toUpper(row.boss) OR p.id + 1 = row.id",
    "MATCH (p:Person {name: row.boss})",
    "MATCH (p:Person) WHERE p.name STARTS WITH row.boss",
    "MATCH (p:Person {name: 'n1'})",
    "MATCH (p:Person) WHERE p.name IN [row.boss, row.name]",
    "MATCH (p:Person {name: 'n' + (value['count(*)'] + row.at) % 4})",
    "MATCH (p:Person)",
    "OPTIONAL MATCH (p:Person) WHERE toUpper(p.name) = toUpper(row.boss)",
    "MATCH ()-[p:KNOWS]->() WHERE toUpper(p.name) = toUpper(row.boss)",
    "MATCH ()-[p:KNOWS]->() WHERE toUpper(startNode(p).name) = toUpper(row.boss)",
    "WITH *, {id: COUNT { (:Person) }} AS p",
]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=["any", "created"])
async def server(request):
    config = ClusterConfig(
        partition_count=2, limits=LimitConfig(row_order=request.param, query_scanned_max=19_000)
    )
    async with single_node(config) as running:
        running.row_order = request.param
        yield running


@pytest.fixture(autouse=True)
def early_tables(monkeypatch):
    monkeypatch.setattr(loop_scans, "_REPEATED_ENTRIES_MIN", 1)
    monkeypatch.setattr(seek_directory, "_KEPT_BYTES_MAX", 20_000)  # only the smallest graphs fit


async def reset(server, count, names):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    await rows_of(server, PEOPLE, count=count, names=names)


@pytest.mark.parametrize("pattern", PATTERNS)
async def test_a_table_finds_what_a_scan_for_each_row_finds(server, pattern, monkeypatch):
    chance = Random(f"{reported_seed()} {pattern}")
    rows = [
        {"at": at, "id": chance.randrange(12), "change": chance.choice(CHANGES)}
        | {key: f"n{chance.randrange(4)}" for key in ("name", "boss")}
        for at in range(30)
    ]
    results = []
    for keeps in (True, False):
        monkeypatch.setattr(loop_scans.LoopScan, "_needs_table", lambda *_, keeps=keeps: keeps)
        monkeypatch.setattr(seek_directory.SeekDirectories, "_has_paid", lambda *_, it=keeps: it)
        await reset(server, 12, 4)
        text = f"{DYNAMIC} {pattern} RETURN row.at, p.id"
        results.append(sorted(await rows_of(server, text, rows=rows), key=repr))
    assert results[0] == results[1] != []


async def test_the_matches_of_a_row_are_in_the_order_of_a_scan(server):
    await reset(server, 2, 2)
    rows = [{"id": 7, "name": "n1", "boss": "n0"}, {"id": 8, "name": "n1", "boss": "n1"}]
    found = await rows_of(server, f"{MERGE} {PATTERNS[0]} RETURN p.id", rows=rows)
    expected = [0, 7, 8, 1] if server.row_order == "created" else [0, 1, 7, 8]
    assert [key for (key,) in found] == expected


async def test_an_element_whose_key_fails_raises_its_error(server):
    await reset(server, 2, 2)
    rows = [{"id": 7, "name": "n1", "boss": "n0"}, {"id": 8, "name": 1, "boss": "n1"}]
    with pytest.raises(Exception, match="toUpper"):
        await rows_of(server, f"{MERGE} {PATTERNS[0]} RETURN p.id", rows=rows)


@pytest.mark.parametrize(
    "clauses",
    [
        *PATTERNS[:4],
        PATTERNS[7],
        PATTERNS[-1],
        "MATCH (p:Person {name: node.boss})",
        "MATCH (p:Person) WHERE p.name IN [node.boss, node.name]",
        "MERGE (p:Person {name: node.boss})",
    ],
)
async def test_the_label_is_not_scanned_for_each_row(server, clauses):
    await reset(server, 200, 200)
    rows = [{"id": -at, "name": f"new{at}", "boss": f"n{at}"} for at in range(1, 101)]
    result = await server.execute_cypher(f"{MERGE} {clauses} RETURN count(p)", {"rows": rows})
    assert 1 <= result.scanned / 200 < len(rows) / 5


@pytest.mark.parametrize("clause", ["MATCH", "MERGE"])
async def test_keys_that_only_the_calls_give_cost_one_scan(server, clause):
    await reset(server, 200, 200)
    rows = [{"id": -at, "name": f"new{at}", "boss": f"n{at}"} for at in range(1, 101)]
    text = f"{CREATE} {clause} (p:Person {{name: node.boss}}) RETURN count(p)"
    scan = 2 * 200  # the label's entry and the record of each node
    assert scan <= (await server.execute_cypher(text, {"rows": rows})).scanned < 2 * scan


async def test_a_search_that_ends_early_reads_no_whole_label(server, monkeypatch):
    monkeypatch.undo()
    await reset(server, 2_000, 1)
    await resample(server)
    rows = [{"id": -at, "name": "new", "boss": "n0"} for at in range(1, 4)]
    exists = f"{CREATE} WITH * WHERE EXISTS {{ {PATTERNS[0]} }} RETURN count(*)"
    if server.row_order == "any":  # a read in the order of creation takes 2,000 at once
        assert (await server.execute_cypher(exists, {"rows": rows})).scanned < 1_000
    assert await rows_of(server, exists, rows=rows) == [[3]]


@pytest.mark.parametrize(("name", "conflicts"), [("n20", True), ("unrelated", False)])
async def test_a_seek_in_a_directory_conflicts_only_with_its_own_values(server, name, conflicts):
    await reset(server, 50, 50)
    rows = [{"id": -at, "name": f"new{at}", "boss": f"n{at}"} for at in range(1, 31)]
    transaction = server.begin_cypher()
    await transaction.run(
        f"{CREATE} MATCH (p:Person {{name: node.boss}}) RETURN p.id", {"rows": rows}
    )
    await rows_of(server, "CREATE (:Person {name: $name})", name=name)
    with pytest.raises(KotobaError) if conflicts else nullcontext():
        await transaction.commit()


@pytest.mark.parametrize(
    "limit", [{"query_held_max": 5_000}, {"transaction_memory_bytes_max": 1 << 20}]
)
async def test_a_directory_never_fails_a_statement(limit):
    async with single_node(ClusterConfig(partition_count=2, limits=LimitConfig(**limit))) as node:
        for start in range(0, 6_000, 200):
            await rows_of(node, "UNWIND range($n, $n + 199) AS id CREATE (:B {id: id})", n=start)
        merges = " ".join(f"MERGE (n{key}:B {{id: {key}}})" for key in range(5))
        assert await rows_of(node, f"{merges} RETURN n4.id") == [[4]]


async def test_a_list_beside_a_constant_condition_holds_only_the_matches_of_both():
    config = ClusterConfig(partition_count=2, limits=LimitConfig(query_held_max=500))
    async with single_node(config) as node:
        for kind in range(5):
            await rows_of(
                node, "UNWIND range(1, 200) AS i CREATE (:Person {kind: $k, s: 1})", k=kind
            )
        match = "MATCH (p:Person) WHERE p.kind = 0 AND p.s IN row.ss RETURN count(*)"
        assert await rows_of(node, f"{CREATE} {match}", rows=[{"ss": [1]}] * 2) == [[400]]
