"""Tests of fragments on a simulated cluster that has more servers than replicas."""

import asyncio
import math
from contextlib import contextmanager
from dataclasses import replace

import pytest

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.reads import traversal
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import LimitConfig
from cluster_core.coordinator.derived import gathers
from cluster_core.coordinator.statements.execution import fragment_server
from cluster_core.coordinator.statements.execution.isolation import history
from cluster_core.coordinator.statements.execution.services import scatter
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.writes import cid_assignment
from cluster_core.cypher import engine
from cluster_core.cypher.engine import prepare
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.fragments import FragmentRequest, Piece, encode_values
from cluster_core.cypher.prepared import engine_choice
from cluster_core.cypher.runtime import result as result_buffer
from cluster_core.cypher.runtime.cached import fragments
from cluster_core.cypher.values import Element, Path
from cluster_core.errors import Conflict, InvalidRequest, OutcomeUnknown, Terminated, TooLarge
from tests.simulation.harness.forced_sharding import set_sharded
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules.steps import AT_HOME_S, settle

pytestmark = pytest.mark.simulation

CONFIG = replace(
    SIM_CONFIG,
    partition_count=6,
    raft=type(SIM_CONFIG.raft)(),
    replication=type(SIM_CONFIG.replication)(),
    limits=LimitConfig(cypher_memory_bytes_max=1 << 20),
)
PEOPLE = 60
LOAD = """
UNWIND range($first, $last) AS n
CREATE (p:Person {
    n: n, city: 'city' + n % 4, score: n / 4.0, big: 9223372036854775807 * (n % 2 * 2 - 1),
    some: CASE WHEN n % 3 = 0 THEN n END, mixed: [n, n + 0.5, 'text' + n, true][n % 4],
    born: date('2000-01-01') + duration({days: n}), stay: duration({hours: n}),
    seen: datetime({year: 2020, month: 1 + n % 12, timezone: 'Europe/Berlin'}),
    home: point({x: n, y: 1}), tags: ['t' + n % 2, 'u' + n % 3], bytes: $bytes
})
WITH collect(p) AS people UNWIND range(0, size(people) - 1) AS i UNWIND [1, 7] AS step
WITH people[i] AS a, people[(i + step) % size(people)] AS b, step
CREATE (a)-[:KNOWS {step: step, weight: a.n * step}]->(b)
"""
P = "MATCH (p:Person) "
GROUPED = P + "RETURN p.city, count(*), avg(p.score), max(p.n)"
TOP = P + "RETURN p.n ORDER BY p.score DESC SKIP 1 LIMIT 3"
TOTAL = P + "RETURN sum(p.n)"
SUM = PEOPLE * (PEOPLE + 1) // 2
PARAMETERS = {"skip": 2, "limit": 3, "most": 2**63 - 1, "cities": ["city1", "city2"], "bad": -1}

DISTRIBUTED = [
    GROUPED,
    TOP,
    P + "RETURN count(p.some), sum(p.some), avg(p.some), min(p.some), stDev(p.n), stDevP(p.score)",
    P + "RETURN p.city, sum(p.none), avg(p.none), max(p.none), stDev(p.none), count(p.none)",
    P + "WHERE p.n < 0 RETURN count(*), sum(p.n), avg(p.n), stDev(p.n), count(DISTINCT 1)",
    P + "WHERE p.n < 0 RETURN collect(p.n), percentileDisc(p.n, 0.5), min(p.n)",
    P + "WHERE p.n < 0 RETURN p.city, count(*)",
    P + "RETURN sum(p.big), avg(p.big), sum(p.stay), avg(p.stay), sum(p.score)",
    P + "WHERE p.n = 7 RETURN sum(p.stay), avg(p.stay)",
    P + "RETURN stDev(2.0 ^ 600 + 0 * p.n)",
    P + "RETURN min(p.mixed), max(p.mixed), min(p.born), max(p.seen), max(p.tags), max(p.home)",
    P + "RETURN count(DISTINCT p.city), sum(DISTINCT p.n % 5), avg(DISTINCT p.some), count(*)",
    P + "RETURN p.city, count(DISTINCT p.city), size(collect(DISTINCT p.tags)), sum(p.n) * 2",
    P + "RETURN p.city, percentileCont(p.n, 0.3), percentileDisc(DISTINCT p.n, 0.5), count(*)",
    P + "WITH p.city AS c, collect(p) AS all UNWIND all AS p RETURN c, p.n",
    P + "WITH p.tags AS t, sum(p.n) AS s WHERE s > 290 RETURN t, s ORDER BY s DESC LIMIT 2",
    P + "RETURN p.n, p.mixed, p.born, p.stay, p.seen, p.home, p.tags, p.bytes, 0.0 / 0 + p.n",
    P + "WHERE p.n < 4 RETURN p, p {.*}, {of: [p]}, id(p), elementId(p)",
    P + "UNWIND keys(p) AS key RETURN key, count(p[key])",
    P + "RETURN sum(p['n'])",
    P + "RETURN DISTINCT p.city, p.n % 2",
    P + "RETURN DISTINCT p.city AS c ORDER BY toUpper(c) DESC SKIP 1 LIMIT 2",
    P + "RETURN p ORDER BY p.city, p.n DESC SKIP $skip LIMIT $limit",
    P + "RETURN p.n ORDER BY p.n SKIP 55",
    P + "RETURN p.n ORDER BY p.n SKIP 55 LIMIT $most",
    P + "RETURN p.n ORDER BY p.mixed, p.n",
    P + "WHERE p.n > 0 RETURN p.n LIMIT 0",
    P + "WITH DISTINCT p.n AS n SKIP 3 LIMIT 50 RETURN count(n)",
    P + "WITH p.city AS c ORDER BY p.n LIMIT 9 WHERE p.n % 2 = 0 RETURN c",
    P + "WITH p.city AS c ORDER BY p.n WHERE p.n % 20 = 0 RETURN collect(c)",
    P + "WITH p ORDER BY p.n LIMIT 3 MATCH (p)-[r]->(q) RETURN p.n, r.step, q.n",
    P + "WHERE p.city IN $cities AND p.n > 50 RETURN p.n",
    P + "WHERE p.n > 57 RETURN p.n, rand() < 2",
    P + "WHERE p.n > 57 CALL db.labels() YIELD label RETURN label",
    P + "WITH id(p) AS i, p.n AS n ORDER BY n LIMIT 2 MATCH (q) WHERE id(q) = i RETURN q.n",
    P + "UNWIND p.tags AS tag WITH tag, p.n AS n WHERE n > 9 RETURN tag, sum(n)",
    P + "OPTIONAL MATCH (p)-->(q {city: 'city0'}) RETURN q.n % 3, count(*), count(q)",
    P + "CALL (p) { MATCH (p)-->(q) RETURN max(q.n) AS m } RETURN sum(m)",
    P + "WHERE EXISTS { (p)-->({n: 9}) } RETURN p.n, COUNT { (p)--() }, [(p)-[{step: 1}]->(q) | q]",
    P + "MATCH (q:Person {n: p.n + 1}) RETURN sum(p.n * q.n)",
    "MATCH (p:Person {n: 5}), (q:Person) WHERE q.n < 3 RETURN p.n, q.n",
    "MATCH (p:Person)-[r:KNOWS]->(q)-->(s) WHERE r.step = 7 RETURN q.city, sum(s.n), count(*)",
    "MATCH (p:Person)-[:KNOWS]->() RETURN p.city, count(*)",
    "MATCH (p:Person {city: 'city1'})-[:KNOWS]->(q) RETURN count(DISTINCT q)",
    "MATCH ()-[r:KNOWS]->() RETURN r.step, sum(r.weight)",
    "MATCH (a)-[r:KNOWS {weight: 7}]-(b) RETURN a.n, r, b.n",
    "MATCH w = (:Person {n: 1})-[:KNOWS*1..2]->() RETURN w",
    "MATCH w = (p:Person {n: 1})-[:KNOWS*]->(q) RETURN q.city, min(length(w)), count(DISTINCT q)",
    "MATCH w = shortestPath((p:Person {n: 1})-[*]->(q:Person {n: 30})) RETURN length(w)",
]
FAILING = [
    P + "WHERE p.big > 0 RETURN sum(p.big)",
    P + "RETURN sum(p.city)",
    P + "RETURN 1 / (p.n - 9)",
    P + "RETURN p.n ORDER BY p.n LIMIT $bad",
    P + "RETURN p.n ORDER BY p.n SKIP $bad LIMIT 3",
    P + "RETURN percentileDisc(p.n, $bad)",
]
LOCAL = [
    P + "WITH p.n AS n SKIP 3 LIMIT 50 RETURN count(n)",
    "MATCH (:Person)-[:KNOWS]->(q) RETURN count(DISTINCT q)",
    "MATCH (p:Person) WHERE p.n > rand() + 59 RETURN p.n",
    "MATCH (p:Person {n: 1})-[:KNOWS*]->(q) WITH q ORDER BY q.n RETURN DISTINCT q.city",
    "OPTIONAL MATCH (p:Person {n: 0}) RETURN p.n",
    "MATCH (p:Person {n: 1}) RETURN p.n AS n UNION ALL RETURN 2 AS n",
]


@pytest.fixture(autouse=True)
def sharded(monkeypatch):
    set_sharded(monkeypatch)
    monkeypatch.setattr(cid_assignment, "COLOCATING_CHANGES_MAX", 0)  # spreads the nodes
    monkeypatch.setattr(engine_choice, "SCATTERED_COST_MIN", 0)
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr(cache_access, "TRACKED_COST_MIN", 0)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30)


def on_five_servers(scenario) -> None:
    async def loaded(world):
        await settle(world, AT_HOME_S)
        await run(world, LOAD, {"first": 1, "last": PEOPLE, "bytes": b"\0\xff"})
        await scenario(world)

    play(1, loaded, nodes=5, config=CONFIG)


async def run(world, text, parameters=PARAMETERS, **options):
    return await world.nodes[0].ask(lambda it: it.execute_cypher(text, parameters, **options))


def steps(step, name):
    found = [step] if step.name == name else []
    return found + [it for child in step.children for it in steps(child, name)]


def plain(value):
    """Return a form that shows types, and hides the last digits of a float."""
    if isinstance(value, Element):
        return repr(value.record)
    if isinstance(value, Path):
        return plain([value.nodes, value.relationships])
    if isinstance(value, dict):
        return plain(sorted(map(list, value.items())))
    if isinstance(value, list):
        return list(map(plain, value))
    return f"{value:.12e}" if isinstance(value, float) else repr(value)


def rows_of(text, result):
    rows = list(map(repr, plain(result.rows)))
    return rows if "ORDER BY" in text.rpartition("RETURN")[2] else sorted(rows)


@contextmanager
def on_the_store():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
        yield


async def compare(world, texts, *, is_distributed=True):
    for text in texts:
        result = await run(world, f"PROFILE {text}")
        assert bool(steps(result.plan, "Fragment")) == is_distributed, text
        with on_the_store():
            assert rows_of(text, result) == rows_of(text, await run(world, text)), text


async def sent(world):
    """Return the bytes of fragments and of gathers that all servers have sent."""
    metrics = [(await it.ask(lambda cluster: cluster.measure())).columns for it in world.nodes]
    return sum(it.fragment_bytes for it in metrics), sum(it.gathered_bytes for it in metrics)


def test_fragments_give_the_rows_and_errors_of_the_store() -> None:
    async def scenario(world):
        await compare(world, DISTRIBUTED)
        await compare(world, LOCAL, is_distributed=False)
        for text in FAILING:
            with pytest.raises(CypherError) as distributed:
                await run(world, text)
            with on_the_store(), pytest.raises(CypherError) as local:
                await run(world, text)
            assert distributed.value.fields() == local.value.fields(), text

    on_five_servers(scenario)


@pytest.mark.full
def test_nan_and_infinity_pass_through_fragments_and_gathers() -> None:
    async def scenario(world):
        await run(world, "MATCH (p:Person) SET p.x = [NaN, Inf, -Inf, 1.5, null][p.n % 5]")
        endings = (
            "RETURN p.x, count(*)",
            "RETURN min(p.x), max(p.x), sum(p.x), count(p.x), count(DISTINCT p.x)",
            "RETURN p.n, p.x ORDER BY p.x DESC, p.n LIMIT 30",
            "WHERE p.x > 0 RETURN p",
            "MATCH (p)-->(q) RETURN p.x, q.x, p.x = q.x, count(*)",
        )
        await compare(world, [f"MATCH (p:Person) {ending}" for ending in endings])

    on_five_servers(scenario)


@pytest.mark.full
def test_an_index_restricts_a_piece_and_a_key_lookup_stays_local() -> None:
    async def scenario(world):
        await run(world, "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.n IS UNIQUE")
        await run(world, "CREATE INDEX FOR (p:Person) ON (p.city)")
        await run(world, "CREATE INDEX FOR (p:Person) ON (p.score)")
        await run(world, "CALL db.awaitIndexes()")
        lookups = [P + "WHERE p.city = 'city1' RETURN p.n", P + "WHERE p.score > 14 RETURN p.n"]
        await compare(world, 12 * lookups)  # first by the store's index, then by a value index
        await run(world, P + "WHERE p.n < 9 SET p.city = 'city1', p.score = 99")
        await compare(world, lookups)
        await compare(world, ["MATCH (:Person {n: 3})-->(q) RETURN q.n"], is_distributed=False)

    on_five_servers(scenario)


@pytest.mark.full
def test_an_aggregate_and_a_top_k_send_no_more_for_ten_times_the_data() -> None:
    async def add(world, count):
        people = "(:Person {n: n, city: 'city' + n % 4, score: n / 4.0})"
        await run(world, f"UNWIND range(1, {count}) AS n CREATE {people}")

    async def traffic(world):
        before = await sent(world)
        await run(world, GROUPED)
        await run(world, TOP)
        return [now - then for now, then in zip(await sent(world), before, strict=True)]

    async def scenario(world):
        await add(world, 140)  # every server then has every group
        small = await traffic(world)
        for _ in range(6):
            await add(world, 300)
        large = await traffic(world)
        assert 0 < large[0] <= 1.2 * small[0] < 2_000  # larger numbers take more bytes
        assert large[1] == small[1] == 0

    on_five_servers(scenario)


@pytest.mark.full
def test_the_nodes_of_pieces_take_no_more_memory_than_local_ones() -> None:
    async def scenario(world):
        for _ in range(20):
            await run(world, "UNWIND range(1, 300) AS n CREATE (:Item {n: n})")
        result = await run(world, "PROFILE MATCH (i:Item) WHERE i.n > 0 RETURN count(DISTINCT i)")
        assert result.rows == [[6_000]]
        assert steps(result.plan, "Piece")
        some = "CASE WHEN i.n % 30 > 0 THEN i END"
        result = await run(world, f"PROFILE MATCH (i:Item) RETURN count(DISTINCT {some})")
        assert result.rows == [[5_800]]
        assert steps(result.plan, "Piece")

    on_five_servers(scenario)


@pytest.mark.full
def test_a_statement_whose_pieces_are_too_large_to_merge_runs_without_them() -> None:
    async def scenario(world):
        for _ in range(30):
            await run(world, "UNWIND range(1, 200) AS n CREATE (:Item {n: n})-[:R {n: n}]->()")
        for text, expected in (
            ("MATCH ()-[r:R]->() WHERE r.n > 0 RETURN count(DISTINCT r)", 6_000),
            ("MATCH (i:Item) WITH i, sum(i.n) AS s, avg(i.n) AS a RETURN sum(s + a)", 1_206_000),
        ):
            result = await run(world, f"PROFILE {text}")
            assert (result.rows, steps(result.plan, "Fragment")) == ([[expected]], [])
            assert steps((await run(world, f"EXPLAIN {text}")).plan, "Fragment")

    on_five_servers(scenario)


@pytest.mark.full
def test_a_holder_finds_the_relationships_of_a_hub_in_linear_time(monkeypatch) -> None:
    degree, candidates, costs = 40, [], []
    spread, edge_numbers = traversal.spread, gathers.edge_numbers
    each = f"UNWIND range(1, {degree}) AS n CREATE"

    def counting(starts, counts):
        candidates.append(counts.sum())
        return spread(starts, counts)

    async def measured(*arguments):
        candidates.clear()
        numbers = await edge_numbers(*arguments)
        assert numbers.all()
        costs.append(sum(candidates) / len(numbers))
        return numbers

    async def read_everywhere(world, type_):
        match = f"OPTIONAL MATCH (:Hub)-[r:{type_}]->()"
        for result, expected in ("count(r)", degree), ("sum(r.n)", degree * (degree + 1) // 2):
            costs.clear()
            for node in world.nodes:
                text = f"{match} RETURN {result}"
                found = await node.ask(lambda it, text=text: it.execute_cypher(text))
                assert found.rows == [[expected]]
        assert max(costs) <= 1, type_

    async def scenario(world):
        await run(world, f"CREATE (a:Hub), (b) WITH * {each} (a)-[:PARALLEL {{n: n}}]->(b)")
        await read_everywhere(world, "PARALLEL")
        await run(world, f"MATCH (a:Hub) {each} (a)-[:RECENT {{n: n}}]->()")
        await read_everywhere(world, "RECENT")

    monkeypatch.setattr(gathers, "CACHED_EDGES_MIN", 1)
    monkeypatch.setattr(gathers, "edge_numbers", measured)
    monkeypatch.setattr(traversal, "spread", counting)
    on_five_servers(scenario)


def test_plans_show_servers_rows_and_bytes() -> None:
    async def scenario(world):
        text = "MATCH (p:Person {city: 'city1'})-[:KNOWS]->(q) RETURN q.city, sum(q.n)"
        profile = (await run(world, f"PROFILE {text}")).plan
        (fragment,), pieces = steps(profile, "Fragment"), steps(profile, "Piece")
        assert len(pieces) > 3
        assert fragment.children == pieces
        assert sum(int(it.details.split()[0]) for it in pieces) == CONFIG.partition_count
        assert sum(it.rows for it in pieces) == fragment.rows > 2
        assert sum(it.rows for it in steps(profile, "NodeScan")) == PEOPLE // 4
        assert steps(fragment, "Gather")
        servers = ", ".join(sorted(it.details.split()[3][:-1] for it in pieces))
        size = sum(int(it.details.split()[-2]) for it in pieces)
        assert fragment.details == f"anchor p, on {servers}: {size} bytes"
        (explained,) = steps((await run(world, f"EXPLAIN {text}")).plan, "Fragment")
        assert explained.details == f"anchor p, on {servers}"
        assert explained.children[0].name == "Aggregate"
        assert explained.children[0].estimated_rows is not None
        assert {it.estimated_rows for it in steps(profile, "NodeScan")} == {None}
        merge, own = steps((await run(world, f"EXPLAIN {TOP}")).plan, "Top")
        assert merge.details == own.details == "p.score DESC SKIP 1 LIMIT 3"

    on_five_servers(scenario)


@pytest.mark.full
def test_large_answers_are_split_and_asked_for_lazily(monkeypatch) -> None:
    monkeypatch.setattr(fragments, "ANSWER_BYTES_MAX", 60)
    monkeypatch.setattr(fragments, "_BUCKETS_MAX", 8)
    wide = P + "RETURN p.n, p.city, p.tags"
    hub = P + "UNWIND range(1, CASE p.n WHEN 5 THEN 99 ELSE 1 END) AS i RETURN p.n, i"

    async def scenario(world):
        await compare(world, [wide, hub, GROUPED])
        whole = steps((await run(world, f"PROFILE {wide}")).plan, "Piece")
        assert any(it.details.endswith("too large") for it in whole)
        limited = P + "WITH p.n AS n, p.city AS c, p.tags AS t WITH n, rand() AS r RETURN n LIMIT 1"
        assert len(steps((await run(world, f"PROFILE {limited}")).plan, "Piece")) < len(whole) / 2

    on_five_servers(scenario)


@pytest.mark.full
def test_a_streamed_result_keeps_its_snapshot_between_pieces(monkeypatch) -> None:
    monkeypatch.setattr(fragments, "ANSWER_BYTES_MAX", 30)
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)

    async def streamed(cluster):
        parts = [await cluster.execute_cypher(P + "RETURN p.n, p.city", stream=True)]
        await cluster.execute_cypher(P + "DETACH DELETE p")
        while parts[-1].rest is not None:
            parts.append(await parts[-1].rest.next())
        assert len(parts) > 9
        assert sorted(row[0] for it in parts for row in it.rows) == list(range(1, PEOPLE + 1))

    on_five_servers(lambda world: world.nodes[0].ask(streamed))


@pytest.mark.slow
def test_a_fragment_has_the_literals_of_its_own_statement() -> None:
    async def scenario(world):
        for numbers in ([1, 2, 3, 4], [50, 51, 52, 53]):
            result = await run(world, P + f"WHERE p.n IN {numbers} RETURN sum(p.n)")
            assert result.rows == [[sum(numbers)]]
        assert (await sent(world))[0] > 0

    on_five_servers(scenario)


@pytest.mark.full
def test_the_coordinator_runs_what_cannot_be_sent_or_answered(monkeypatch) -> None:
    async def scenario(world):
        odd = await run(world, P + "RETURN max(p.city + $odd)", {"odd": "\ud800"})
        assert odd.rows == [["city3\ud800"]]
        with monkeypatch.context() as patch:
            patch.setattr(scatter, "VERSION", "another release")
            await compare(world, [GROUPED, TOP])
        assert (await sent(world))[0] == 0
        monkeypatch.setattr(engine, "prepare", lambda _, *rest: prepare("CALL unknown()", *rest))
        result = await run(world, f"PROFILE {TOTAL}")
        assert result.rows == [[SUM]]
        assert {it.details.split()[-1] for it in steps(result.plan, "Piece")} == {"declined"}

    on_five_servers(scenario)


@pytest.mark.full
def test_a_streamed_piece_that_has_lost_its_value_index_is_filtered(monkeypatch) -> None:
    async def lost(view, *_):
        await view.begin_streaming()
        raise CacheFailed("the file is damaged")

    async def scenario(world):
        monkeypatch.setattr(scatter, "VERSION", "another release")  # only a coordinator streams
        monkeypatch.setattr(GraphView, "index", lost)
        await compare(world, [P + "WHERE p.n = 7 RETURN p.n"])

    on_five_servers(scenario)


@pytest.mark.full
def test_a_lagging_holder_delays_the_gathers_of_a_statement_briefly_and_once(monkeypatch) -> None:
    monkeypatch.setattr("cluster_core.columns.reads.foreign.GATHERED_ROWS_MAX", 10)
    total = "OPTIONAL MATCH ()-[r:KNOWS]->() RETURN sum(r.{})"

    async def scenario(world):
        await run(world, total.format("weight"))
        database, waits = world.nodes[0].cluster.node.default, []
        foreign = set(database.router.partitions) - database.sharding.held()
        holder = min(database.sharding.holders(foreign))
        (node,) = (it.cluster.node for it in world.nodes if it.cluster.node.node_id == holder)

        async def lagging(partition, index):
            waits.append(partition)
            await asyncio.Event().wait()

        monkeypatch.setattr(node.default.reads, "unsettled", lambda partitions, _: [*partitions])
        monkeypatch.setattr(node.default.reads, "wait_applied", lagging)
        assert (await run(world, total.format("step"), timeout_ms=2_000)).rows == [[8 * PEOPLE]]
        assert len(waits) == 1

    on_five_servers(scenario)


@pytest.mark.full
def test_pieces_read_the_snapshot_and_the_clock_of_their_statement() -> None:
    async def scenario(world):
        before = await run(world, TOTAL)
        await run(world, P + "SET p.n = 0")
        earlier = await run(world, f"PROFILE {TOTAL}", as_of=before.timestamp)
        assert earlier.rows == [[SUM]]
        assert len(steps(earlier.plan, "NodeScan")) > 3
        clock = P + "WITH DISTINCT p.n AS n, datetime() AS now RETURN now = datetime()"
        assert (await run(world, clock)).rows == [[True]]
        ids = P + "WHERE p.score = 1 RETURN id(p)"
        assert type((await run(world, ids, integer_ids=True)).rows[0][0]) is int

    on_five_servers(scenario)


@pytest.mark.full
def test_pieces_read_only_the_database_that_their_client_was_authorized_for() -> None:
    async def scenario(world):
        await world.nodes[0].ask(lambda it: it.create_database("other", 6))
        await run(world, "USE other UNWIND range(1, 20) AS n CREATE (:Person {n: -n})")
        used = await run(world, f"PROFILE USE other {TOTAL}")
        assert used.rows == [[-210]]
        assert len(steps(used.plan, "NodeScan")) > 1
        other = await world.nodes[0].ask(lambda it: it.database("other").execute_cypher(TOTAL))
        assert other.rows == [[-210]]
        assert (await run(world, TOTAL)).rows == [[SUM]]

    on_five_servers(scenario)


@contextmanager
def stalled_pieces():
    """Hold every piece before it runs. Yield the servers that hold one, and the release."""
    waiting, release, run_piece = [], asyncio.Event(), fragment_server._run

    async def stalled(context, call):
        waiting.append(context.router.node_id)
        try:
            await release.wait()
        finally:
            waiting.remove(context.router.node_id)
        return await run_piece(context, call)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(fragment_server, "_run", stalled)
        yield waiting, release


@pytest.mark.full
def test_a_timeout_and_a_termination_end_the_pieces() -> None:
    async def scenario(world):
        with stalled_pieces() as (waiting, _):
            with pytest.raises(OutcomeUnknown):
                await run(world, TOTAL, timeout_ms=500)
            await world.until(lambda: not waiting, 1, "the pieces have timed out")
            statement = asyncio.ensure_future(run(world, TOTAL))
            await world.until(lambda: len(waiting) > 3, 5, "the pieces have arrived")
            listed = await world.nodes[1].ask(lambda it: it.running_transactions())
            (running,) = listed.transactions
            await world.nodes[1].ask(lambda it: it.terminate_transaction(running.id))
            with pytest.raises(Terminated):
                await statement
            await world.until(lambda: not waiting, 1, "the pieces are cancelled")

    on_five_servers(scenario)


@pytest.mark.full
def test_the_piece_of_a_server_that_dies_is_counted_once() -> None:
    async def scenario(world):
        with stalled_pieces() as (waiting, release):
            statement = asyncio.ensure_future(run(world, TOTAL))
            await world.until(lambda: len(waiting) > 3, 5, "the pieces have arrived")
            await next(it for it in world.nodes[1:] if it.cluster.node.node_id in waiting).crash()
            release.set()
            assert (await statement).rows == [[SUM]]

    on_five_servers(scenario)


@pytest.mark.parametrize("kind", ["fragment", pytest.param("gather", marks=pytest.mark.full)])
def test_a_holder_that_hangs_delays_one_statement_briefly(monkeypatch, kind) -> None:
    owner, name, text = {
        "fragment": (fragment_server, "_run", TOTAL),
        "gather": (gathers.GatherServer, "_generation_for", f"OPTIONAL {TOTAL}"),
    }[kind]
    compute, hung, cancelled = getattr(owner, name), [], []

    async def hanging(server, request):
        if not hung or server is hung[0]:
            hung.append(server)
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.append(server)
        return await compute(server, request)

    async def scenario(world):
        monkeypatch.setattr(owner, name, hanging)
        for timeout_ms in 4_500, 1_000:
            assert (await run(world, text, timeout_ms=timeout_ms)).rows == [[SUM]]
        await world.until(lambda: len(cancelled) == len(hung) == 1, 0.5, "the request has ended")

    on_five_servers(scenario)


@pytest.mark.full
def test_a_piece_that_exceeds_the_memory_limit_of_its_server_is_split(monkeypatch) -> None:
    """It groups by all DISTINCT arguments together, where the local plan has a set for each."""
    text = P + "RETURN count(DISTINCT p.n), count(DISTINCT p.city), count(*)"
    run_fragment = fragment_server.run_fragment

    async def limited(request, store, functions, governor, limits):
        if request.piece.buckets == 1:
            limits = replace(limits)
            object.__setattr__(limits, "cypher_memory_bytes_max", 1)  # below its valid range
        return await run_fragment(request, store, functions, governor, limits)

    async def scenario(world):
        result = await run(world, f"PROFILE {text}")
        assert result.rows == [[PEOPLE, 4, PEOPLE]]
        assert any(it.details.endswith("too large") for it in steps(result.plan, "Piece"))

    monkeypatch.setattr(fragment_server, "run_fragment", limited)
    on_five_servers(scenario)


@pytest.mark.full
def test_a_piece_has_a_memory_limit_and_never_writes(monkeypatch) -> None:
    monkeypatch.setattr(fragments, "_BUCKETS_MAX", 1)

    async def ask(cluster, text, anchor):
        database = cluster.node.default
        deadline = asyncio.get_running_loop().time() + 5
        point = (await database.reads.snapshot(deadline)).point
        piece = Piece(tuple(database.router.partitions))
        request = FragmentRequest(text, encode_values({}), anchor, piece, 0, False, 1, 999, False)
        call = scatter.FragmentCall(scatter.VERSION, point, 5_000, True, request)
        peer = min(database.router.rpc.peers)
        return (await database.router.rpc.call(peer, scatter.FRAGMENT, call, deadline)).answer

    async def scenario(world):
        with pytest.raises(TooLarge, match="too much memory"):
            await run(
                world, P + "UNWIND range(1, 900) AS i RETURN max(range(i, i + p.n * 9)), i, p.n"
            )
        node = world.nodes[0]
        for text, anchor in ("CREATE (:Person {n: 1})", 0), ("SHOW USERS", 0), (TOTAL, 1):
            with pytest.raises(InvalidRequest):
                await node.ask(lambda it, text=text, anchor=anchor: ask(it, text, anchor))
        answer = await node.ask(lambda it: ask(it, P + "WHERE p.n < 4 SET p.n = 0", 0))
        assert answer.rows == 3
        assert (await run(world, TOTAL)).rows == [[SUM]]

    on_five_servers(scenario)


@pytest.mark.parametrize("listed_max", [1_000, pytest.param(0, marks=pytest.mark.full)])
def test_the_reads_of_pieces_enter_the_read_set(monkeypatch, listed_max) -> None:
    monkeypatch.setattr(fragment_server, "LISTED_READS_MAX", listed_max)
    monkeypatch.setattr(history, "ENTRY_BYTES", 1 << 60)  # or a replay would hide conflicts
    read = "PROFILE MATCH (p:Person {n: 1})-[r:KNOWS {step: 1}]->(q) RETURN q.score"
    conflicts = {
        "CREATE (:Other)-[:LIKES]->(:Other)": False,
        "MATCH (p:Person {n: 40}) SET p.score = 0": not listed_max,
        "MATCH (p:Person {n: 2}) SET p.score = 0": True,
        "MATCH (:Person {n: 1})-[r {step: 7}]->() SET r.step = 1": True,
        "MATCH (p:Person {n: 1}) CREATE (p)-[:KNOWS {step: 1}]->(:Other)": True,
        "CREATE (:Person {n: 1})": True,
    }

    async def has_conflict(cluster, write):
        transaction = cluster.begin_cypher()
        assert steps((await transaction.run(read)).plan, "Piece")
        await cluster.execute_cypher(write)
        try:
            await transaction.run("CREATE (:Note)")
            await transaction.commit()
        except Conflict:
            return True
        return False

    async def scenario(world):
        for write, expected in conflicts.items():
            found = await world.nodes[0].ask(lambda it, write=write: has_conflict(it, write))
            assert found == expected, write

    on_five_servers(scenario)


@pytest.mark.full
def test_a_statement_that_writes_scatters_its_reads(monkeypatch) -> None:
    monkeypatch.setattr(cache_access, "PREFIX_SAVING_MIN", -1e30)

    async def scenario(world):
        for text in (
            P + "WHERE p.city = 'city0' SET p.n = p.n + 1",
            P + "WITH p ORDER BY p.n DESC LIMIT 2 SET p.n = p.n + 100",
            P + "WITH p.city AS city, count(*) AS n CREATE (:Person {n: n})",
            P + "WHERE p.score = 1 CALL (p) { SET p.n = p.n + 1000 } IN TRANSACTIONS",
        ):
            assert steps((await run(world, f"PROFILE {text}")).plan, "Piece"), text
        assert (await run(world, TOTAL)).rows == [[SUM + PEOPLE // 4 + 200 + PEOPLE + 1000]]

    on_five_servers(scenario)


@pytest.mark.full
def test_only_a_statement_that_may_read_many_rows_is_scattered(monkeypatch):
    monkeypatch.setattr(engine_choice, "SCATTERED_COST_MIN", 5_000)

    async def is_scattered(world, text):
        return bool(steps((await run(world, f"PROFILE {text}")).plan, "Fragment"))

    async def scenario(world):
        await run(world, "UNWIND range(1, 1000) AS n CREATE (:Many {n: n})")
        assert not await is_scattered(world, "MATCH (p:Person) RETURN sum(p.n)")
        assert await is_scattered(world, "MATCH (m:Many) RETURN sum(m.n)")
        assert await is_scattered(world, "MATCH (m:Many) WHERE m.n % 999 = 0 RETURN m LIMIT 1")

    on_five_servers(scenario)
