"""Tests of compiled reads: they answer as the operators do, and decline whatever else."""

import os
from random import Random

import pytest
import pytest_asyncio

from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.regex.matcher import Matcher
from cluster_core.cypher.runtime.compiled import reader, tiering
from cluster_core.cypher.runtime.compiled.source import Source
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.errors import Overloaded
from tests.cluster_core.cypher.town import plan_of, resample, rows_of
from tests.cluster_core.single_node import single_node
from tests.oracle.small_reads import read_of
from tests.seeds import SEED
from tests.simulation.harness.forced_compilation import forced_compilation

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.slow,
    pytest.mark.usefixtures("patient_statements"),
]

SEEDS = [0] + [
    pytest.param(seed, marks=pytest.mark.full)
    for seed in range(1, int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "10")))
]
BIG = 1 << 60
KEYS = [0, 1, 2, 3, 4.5, "five", BIG, BIG + 1]
MIXED = [None, 1, 1.0, True, -2.5, float("nan"), "a", "é" * 1_001, BIG]
START = "MATCH (p:P {id: $id})"
FRIENDS = f"{START}-[:K]-(f) RETURN f.id ORDER BY f.id LIMIT 20"


async def connect(node, random):
    """Add random relationships, with self-loops and parallel ones."""
    for kind in "KL":
        pairs = [[1, 1], [1, 2], [1, 2], *(random.choices(KEYS, k=2) for _ in range(10))]
        await rows_of(
            node,
            f"""UNWIND range(0, size($pairs) - 1) AS i
            MATCH (a {{id: $pairs[i][0]}}), (b {{id: $pairs[i][1]}})
            CREATE (a)-[:{kind} {{w: i % 4}}]->(b)""",
            pairs=pairs,
        )


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def graph(patient_statements):
    """A graph in the base of the cache, every kind of change in its tail, and a time between."""
    random = Random(SEED)
    async with single_node(ClusterConfig(partition_count=3)) as node:
        people = [
            {"id": key, "n": place % 3, "x": random.random(), "mixed": random.choice(MIXED)}
            for place, key in enumerate([*KEYS, *range(100, 140)])
        ]
        await rows_of(
            node,
            "UNWIND $people AS own CREATE (p:P) SET p = own, p.list = [own.n], p.day = date()",
            people=people,
        )
        await connect(node, random)
        before = (await node.execute_cypher("MATCH (a)-->(b) RETURN max(b.n)")).timestamp
        await connect(node, random)
        for change in (
            "MATCH ()-[r {w: 3}]->() DELETE r",
            "MATCH ()-[r {w: 2}]->() SET r.w = null",
            "MATCH (p {id: 0}) DETACH DELETE p",
            "MATCH (p {id: 2}) SET p.id = 22, p.n = 7, p:Q",
            "MATCH (p {id: 3}) REMOVE p:P",
            "MATCH (p {id: 1}) CREATE (p)<-[:K]-(:P {id: 'five', n: 0})",
        ):
            await rows_of(node, change)
        await resample(node)
        yield node, before


@pytest.fixture
def node(graph):
    return graph[0]


@pytest.fixture
def runs():
    with forced_compilation() as runs:
        yield runs


async def outcome(node, statement, parameters, as_of):
    try:
        return repr((await node.execute_cypher(statement, parameters, as_of=as_of)).rows)
    except CypherError as error:
        return str(error), error.extra


async def compare(node, statement, as_of=None, **parameters):
    """Check the rows and their order, or the error, against the operators. Return them."""
    found = await outcome(node, statement, parameters, as_of)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(tiering, "_is_plain", lambda _: False)
        assert found == await outcome(node, statement, parameters, as_of), (
            f"{SEED} {statement} {parameters}"
        )
    return found


@pytest.mark.parametrize(
    "rest",
    [
        "RETURN p.n, p",
        "-[r]-(f) RETURN r, type(r), r.w, f, f.mixed, f.list, f.day.year, f.absent",
        "-[:K|L]-(f:P)-[:K]-(g) RETURN f.id, g.id",
        "-[:K]->()-[:K]-()<-[:K]-(g) WHERE g <> p RETURN g.id",
        "<-[r:K]-(f:P&!Q) WHERE r.w > 0 OR f.n IN [1, 2] RETURN f {.id, twice: 2 * f.n}, $id",
        "-[:K]-(f)-[:L]-(g) RETURN f.id, g.id ORDER BY g.n DESC SKIP 1 LIMIT 4",
        "-[r]-(f) RETURN f.id, r.w ORDER BY f.mixed DESC, r.w LIMIT 5",
        "--(f) RETURN f.id ORDER BY f.mixed",
        "--(f) RETURN f.id ORDER BY f LIMIT 0",
        "-[r]-(f) RETURN f.id, r.w SKIP 2 LIMIT 3",
        "--(f) WITH f ORDER BY f.x LIMIT 3 MATCH (f)-[:K]-(g) RETURN f.id, g.id",
        "--(f) WITH f LIMIT 3 RETURN f.id LIMIT 2",
        "--(f) RETURN DISTINCT f.mixed",
        "--(f) RETURN DISTINCT f.n LIMIT 2",
        "-[:K]-(f)-[:K]-(:P) RETURN f.id, count(*)",
        "-[:K]-()-[:L]-(g) RETURN count(DISTINCT g), collect(DISTINCT g.n)",
        "--(f) RETURN sum(f.x), avg(f.x), min(f.mixed), max(f.id), count(f.mixed), count(*)",
        "-[r]-(f) WITH f, collect(r.w) AS all RETURN f.id, all ORDER BY size(all) DESC LIMIT 3",
    ],
)
async def test_a_compiled_read_has_the_rows_of_the_operators_in_their_order(graph, runs, rest):
    node, before = graph
    keys = [*KEYS, 1.0, 22, "absent", float("nan")]
    for as_of in (None, before):
        for key in keys:
            await compare(node, f"{START} {rest}", as_of, id=key)
    assert runs.total() == 2 * len(keys)
    assert runs["declined"] <= 5  # a page declines several candidates: of "five", and of BIG


def random_read(random, start):
    text = read_of(random, start)
    return text + random.choice(["", "", "", " LIMIT 3"])


@pytest.mark.parametrize("seed", SEEDS)
async def test_random_subqueries_have_the_rows_of_the_operators(graph, runs, seed):
    (node, before), random = graph, Random(f"{SEED} {seed}")
    listing = "MATCH (p)--() RETURN DISTINCT elementId(p)"
    cids = [row[0] for row in (await node.execute_cypher(listing, as_of=before)).rows]
    by_cid = "MATCH (p) WHERE elementId(p) = $cid"
    starts = START, START, by_cid, f"{by_cid} MATCH (p)--(o) WHERE elementId(o) = $other"
    for _ in range(20):
        statement = random_read(random, random.choice(starts))
        for as_of in (None, before):
            cid, other = random.choices([*cids, "no id"], k=2)
            await compare(node, statement, as_of, id=random.choice(KEYS), cid=cid, other=other)
    assert runs["compiled"] >= 15, runs


async def tracked_outcome(node, statement, key, isolation):
    """Return the rows of a transaction that may write, and all that its claims are built from."""
    trackers, read_log = [], SnapshotReader.read_log

    def noting(self):
        trackers.append(self.read_tracker)
        return read_log(self)

    transaction = node.begin_cypher(isolation=isolation, integer_ids=key == 1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SnapshotReader, "read_log", noting)
        rows = (await transaction.run(statement, {"id": key})).rows
    (tracker,) = trackers
    reads = tracker and (tracker.bounded(0), sorted(tracker.listed()), set(tracker.labels()))
    await transaction.commit()
    return repr(rows), reads


async def compare_tracked(node, *given):
    found = await tracked_outcome(node, *given)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(tiering, "_is_plain", lambda _: False)
        assert found == await tracked_outcome(node, *given), f"{SEED} {given}"


@pytest.mark.parametrize("seed", SEEDS)
async def test_random_reads_have_the_read_set_of_the_operators(node, runs, seed, monkeypatch):
    random = Random(f"{SEED} {seed} tracked")
    for _ in range(20):
        start = START + random.choice(["", "", " WHERE p.n < 2", " WHERE p.n + 1 = 2"])
        statement = random_read(random, start)
        monkeypatch.setattr(reader, "ROWS_MAX", random.choice([4, 1_000, 1_000]))  # to decline
        for isolation in ("serializable", "serializable", "read-committed"):
            key = random.choice([1, 22, 4.5, "five", BIG, 100, "absent"])
            await compare_tracked(node, statement, key, isolation)
    assert runs["compiled"] >= 3, runs


@pytest.mark.parametrize(
    "rest",
    [
        "RETURN p {.n, found: [(p)-->(f) | f.n]}",
        "WITH p ORDER BY p.x LIMIT 1 RETURN p.n",
        "WITH p, count(*) AS rows RETURN p.n",
        "--(f) WITH f, f.n AS n ORDER BY p.x LIMIT 1 RETURN n",
        "CALL (p) { MATCH (p)-->(f) RETURN collect(f.n) AS found } RETURN p.n, found",
        "CALL (p) { RETURN p.n AS n } RETURN p.x, n",
    ],
)
async def test_a_compiled_read_has_the_read_set_of_the_operators(node, runs, rest):
    for key in (1, 22, "five", 100):
        await compare_tracked(node, f"{START} {rest}", key, "serializable")
    assert runs == {"compiled": 4}


@pytest.mark.parametrize(
    "rest",
    [
        "--(f) RETURN 1 / (f.n - 1)",
        "--(f)-->(g) WHERE f.n RETURN g",
        "--(f) RETURN sum(f.id)",
        "--(f) RETURN f.id ORDER BY f.id LIMIT -$id",
    ],
)
async def test_an_error_is_that_of_the_operators(node, runs, rest):
    assert isinstance(await compare(node, START + rest, id=1), tuple)
    assert runs == {"declined": 1}


@pytest.mark.parametrize("key", [None, True, [1], "x" * 1_001], ids=type)
async def test_a_key_that_no_value_index_lists_is_declined(node, runs, key):
    assert await compare(node, FRIENDS, id=key) == "[]"
    assert runs == {"declined": 1}


@pytest.mark.parametrize(
    "rest",
    [
        "-[:K*1..2]->(f) RETURN f.id",
        "-->(f) RETURN any(item IN f.list WHERE rand() < 2)",
        "-->(f) RETURN rand() < 2",
        "-->(f) RETURN [item IN f.list | item + 1]",
        "-[r]->() WITH collect(r) AS found RETURN all(item IN found WHERE item.w = 1)",
        "-->(f) SET f.n = f.n RETURN f.n",
    ],
)
async def test_other_plans_are_not_compiled(node, runs, rest):
    assert await rows_of(node, START + rest, id=1)
    assert not runs


@pytest.mark.parametrize(
    ("rest", "result"),
    [
        ("-[r]->() WITH collect(r) AS found RETURN head(found).w", "declined"),
        ("-[r]->() WITH {link: r} AS entry RETURN entry.link.w", "declined"),
        ("-->(f) WITH f.day AS day RETURN day.year, date(day).month", "compiled"),
        ("-->(f) WITH {day: f.day} AS entry RETURN entry.day.year", "compiled"),
    ],
)
async def test_a_property_of_a_computed_value_is_declined_only_for_an_entity(
    node, runs, rest, result
):
    await compare(node, START + rest, id=1)
    assert runs == {result: 1}


class OtherView(GraphView):
    pass


async def test_a_compiled_plan_runs_only_on_the_plain_view(node, runs, monkeypatch):
    rows = await rows_of(node, FRIENDS, id=1)
    monkeypatch.setattr(cache_access, "GraphView", OtherView)
    assert await rows_of(node, FRIENDS, id=1) == rows
    assert runs == {"compiled": 1}


@pytest.mark.parametrize("bound", ["ROWS_MAX", "STEPS_MAX"])
async def test_a_plan_that_is_often_too_large_is_rarely_tried(node, runs, bound):
    statement = f"{START}--(f) RETURN f.n + 1"
    expected = await node.execute_cypher(statement, {"id": 1})
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(reader, bound, 4)
        patch.setattr(tiering, "BACK_OFF_RUNS", 20)
        for _ in range(26):
            result = await node.execute_cypher(statement, {"id": 1})
            assert (result.rows, result.scanned) == (expected.rows, expected.scanned)
    await rows_of(node, statement, id=1)
    assert runs == {"compiled": 2, "declined": 6}


@pytest.fixture
def hub_read(hub):
    """Run a condition on 20 neighbours with long texts, behind a test that none of them passes."""

    async def read(condition, **parameters):
        statement = f"""MATCH (:Hub {{id: 1}})-[:HAS]->(f)
            RETURN DISTINCT CASE WHEN f.n < 0 THEN {condition} END"""
        assert await rows_of(hub, statement, **parameters) == [[None]]

    return read


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def hub(patient_statements):
    async with single_node(ClusterConfig(partition_count=1)) as node:
        await rows_of(node, "UNWIND range(1, 200) AS id CREATE (:Hub {id: id})")
        statement = """MATCH (hub:Hub {id: 1}) UNWIND range(1, 20) AS n
            CREATE (hub)-[:HAS]->({n: n, name: left($text, 60) + n, text: $text + n})"""
        await rows_of(node, statement, text="a" * 100_000)
        await rows_of(node, "MATCH ()-->(f) SET f.vector = [i IN range(1, 600) | sin(i)]")
        await resample(node)
        yield node


@pytest.mark.parametrize(
    ("condition", "result"),
    [
        ("size(range(f.n, 30)) > 0", "compiled"),
        ("size(range(f.n, 100000)) > 0", "declined"),
        ("f.text = 'b'", "declined"),
    ],
)
async def test_costly_work_that_the_operators_skip_is_declined(hub_read, runs, condition, result):
    await hub_read(condition)
    assert runs == {result: 1}


@pytest.mark.parametrize(
    ("rest", "result"),
    [
        ("RETURN [(p)-->(f) | f.vector]", "compiled"),
        ("RETURN [(p)-->(f) | CASE WHEN f.n < 0 THEN f.vector END]", "declined"),
        ("OPTIONAL MATCH (p)-->(f) RETURN coalesce(f.n, f.vector)", "declined"),
        ("MATCH (p)-->(f) WITH f SKIP 1 WHERE f.n < 0 AND f.vector[0] > 0 RETURN 1", "declined"),
    ],
)
async def test_long_values_are_declined_where_the_operators_may_skip_them(hub, runs, rest, result):
    await compare(hub, f"MATCH (p:Hub {{id: 1}}) {rest}")
    assert runs == {result: 1}


@pytest.mark.parametrize(("width", "result"), [(25, "compiled"), (26, "declined")])
async def test_many_map_entries_are_declined(hub, runs, width, result):
    entries = ", ".join(f"key{number}: f.n" for number in range(width))
    await compare(hub, f"MATCH (p:Hub {{id: 1}}) RETURN [(p)-->(f) | {{{entries}}}][..2]")
    assert runs == {result: 1}


PAIRS = "MATCH (p)-->(f) MATCH (p)-->(g)"


@pytest.mark.parametrize("item", ["g.n", "any(item IN [g.n, 0] WHERE 20 / item > 0)"])
@pytest.mark.parametrize(
    "rest",
    [
        "CALL (p) { " + " UNION ALL ".join([f"{PAIRS} RETURN g"] * 3) + " }",
        f"{PAIRS} OPTIONAL MATCH (g {{n: 1}})<--(h) OPTIONAL MATCH (h)-->() "
        "OPTIONAL MATCH (g {n: 2})<--(i) OPTIONAL MATCH (i)-->()",
    ],
    ids=["union", "optional"],
)
async def test_more_rows_than_a_batch_holds_are_declined(hub, runs, rest, item):
    await compare(hub, f"MATCH (p:Hub {{id: 1}}) {rest} RETURN {item}")
    assert runs == {"declined": 1}


@pytest.mark.parametrize(("length", "result"), [(5, "compiled"), (100, "declined")])
async def test_a_quantifier_over_many_items_is_declined(hub, runs, length, result):
    statement = "MATCH (:Hub {id: 1})-->(f) RETURN any(item IN $items WHERE item = f.n)"
    await compare(hub, statement, items=list(range(length)))
    assert runs == {result: 1}


async def test_a_compiled_read_waits_for_no_slow_match(hub_read, runs, monkeypatch):
    monkeypatch.setattr(Matcher, "finish", None)
    await hub_read("(f.name =~ $pattern) = true", pattern=r"(a|aa)+\1")
    assert runs == {"declined": 1}


async def test_a_lack_of_memory_for_skipped_values_is_no_error(hub_read, runs, monkeypatch):
    def refuse(run):
        raise Overloaded("the memory budget is used up")

    monkeypatch.setattr(ExecutionContext, "_reservation", property(refuse))
    await hub_read("f.text = 'b'")
    assert runs == {"declined": 1}


async def test_the_text_of_a_statement_is_not_in_the_source(node, runs, monkeypatch):
    sources, text = [], Source.text
    monkeypatch.setattr(Source, "text", lambda *given: sources.append(text(*given)) or sources[-1])
    statement = """MATCH (p:P {id: 1})-[:K|`secret'`]-(secret:!`secret"`)
        RETURN coalesce(secret.`secret{0}`, 'secret\\n') + $secret AS `secret)` LIMIT 1"""
    assert await rows_of(node, statement, secret="{}") == [["secret\n{}"]]
    assert runs == {"compiled": 1}
    assert "secret" not in sources[0]


async def test_profile_and_the_statistics_show_that_a_frequent_read_is_compiled(node):
    async def latest_plan():
        listing = "CALL kotoba.statements() YIELD statement, plan WHERE statement = $text"
        return repr(await rows_of(node, f"{listing} RETURN plan", text=statement))

    statement = f"{START}-[:K]-(f:P) RETURN f.id AS frequent ORDER BY frequent"
    await rows_of(node, statement, id=1)
    ordinary = await plan_of(node, f"PROFILE {statement}", id=1)
    assert "Compiled" not in await latest_plan()
    for _ in range(tiering.WARM_UP_RUNS):
        await rows_of(node, statement, id=1)
    *steps, last = await plan_of(node, f"PROFILE {statement}", id=1)
    assert (last.name, last.rows) == ("Compiled", ordinary[-1].rows)
    assert [(step.name, step.details, step.rows, step.scanned) for step in steps] == [
        (step.name, step.details, step.rows, step.scanned) for step in ordinary
    ]
    assert "Compiled" in await latest_plan()
