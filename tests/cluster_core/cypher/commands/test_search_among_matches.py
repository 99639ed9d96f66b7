"""Tests that ``SEARCH`` finds the best elements among the matches of its pattern.

The model runs the pattern without the search, and ranks its rows by the scores of the whole index.
"""

import math
import random
from dataclasses import replace

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.derived.search import sharded
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.planner import search as planning
from cluster_core.cypher.procedures import best_matches
from cluster_core.cypher.runtime.operators import search as operator
from cluster_core.errors import Conflict
from tests.cluster_core.cypher.commands.test_administration import CONFIG, SECRET, user_with
from tests.cluster_core.cypher.town import plan_of, resample, rows_of
from tests.cluster_core.single_node import single_node
from tests.seeds import SEED
from tests.simulation.harness.forced_sharding import set_sharded

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

DOCS = 320
"""More than a full-text index scores without asking its library for candidates."""
WORDS = ("moon", "tide", "orbit", "comet")
EUCLIDEAN = "OPTIONS {indexConfig: {`vector.similarity_function`: 'euclidean'}}"
SCHEMA = (
    f"CREATE VECTOR INDEX near FOR (n:Doc) ON n.v WITH [n.k] {EUCLIDEAN}",
    "CREATE FULLTEXT INDEX words FOR (n:Doc) ON EACH [n.text]",
    f"CREATE VECTOR INDEX nearCites FOR ()-[r:CITES]-() ON r.v {EUCLIDEAN}",
    "CREATE FULLTEXT INDEX wordsCites FOR ()-[r:CITES]-() ON EACH [r.text]",
    "CALL db.awaitIndexes()",
)
NODE_PATTERNS = (
    # What precedes the clause, its pattern, and another value of each match.
    ("", "(x)", "0"),
    ("", "(x:Doc)", "0"),
    ("", "(x:Doc:Rare)", "0"),
    ("", "(x:Rare|User)", "0"),
    ("", "(:User {i: $user})-[:OWNS]->(x)", "0"),
    ("", "(u:User)-[:OWNS]->(x:Doc)", "u.i"),
    ("", "(x)-[r:CITES]-(:Doc)", "r.k"),
    ("", "(:Rare)-[:CITES*1..2]->(x)", "0"),
    ("", "p = (x:Rare) (()-[:CITES]->()){0,2} (y)", "length(p) + y.k"),
    ("", "(x:Doc), (u:User WHERE u.i < 2)", "u.i"),
    ("MATCH (u:User) WITH u, u.i AS o", "(u)-[:OWNS]->(x)", "0"),
    ("MATCH (x:Rare) WITH x, x.k AS o", "(x)-[r:CITES]->()", "r.k"),
    ("UNWIND [0, 1, 2] AS o", "(x:Doc WHERE x.k % 3 = o)", "0"),
    ("UNWIND [0, 1, 2] AS o", "(x:Doc)<-[:OWNS]-(u)", "u.i"),
)
RELATIONSHIP_PATTERNS = (
    ("", "()-[x:CITES]->()", "0"),
    ("", "(a)-[x]-()", "a.k"),
    ("", "(:User {i: $user})-->(a)-[x:CITES]->()", "a.k"),
    ("MATCH (:Rare)-[x]->() WITH x, x.k AS o", "()-[x]->(b)", "b.k"),
)
CONDITIONS = ("true", "true", "x.k % 2 = 0", "x.k % 29 = 3", "x.k < 0", "x.k < 9 OR x.k > 300")
CHANGES = (
    "MATCH (n:Doc) WHERE n.k % 7 = 0 SET n.v = [n.v[1], n.v[0]], n.text = n.text + ' moon'",
    "MATCH (n:Doc) WHERE n.k % 31 = 1 DETACH DELETE n",
    "MATCH ()-[r:CITES]->() WHERE r.k % 5 = 0 SET r.v = [r.v[1], r.v[0]], r.text = 'tide'",
    """MATCH (u:User)
    CREATE (u)-[:OWNS]->(:Doc:Rare {k: 900 + u.i, v: [0.5, u.i / 7.0], text: 'moon'})
    -[:CITES {k: 900 + u.i, v: [u.i / 7.0, 0.5], text: 'moon'}]->(:Doc {k: 950 + u.i})""",
)


async def fill(node):
    chance = random.Random(SEED)

    def content(k):
        text = " ".join(chance.choices([*WORDS, "dust"], k=chance.randint(1, 12)))
        return (
            {"k": k, "v": [chance.random(), chance.random()], "text": text} if k % 23 else {"k": k}
        )

    docs = [[content(k), chance.sample(range(5), chance.randint(0, 2))] for k in range(DOCS)]
    cites = [[content(k), chance.randrange(DOCS), chance.randrange(DOCS)] for k in range(DOCS)]
    await rows_of(
        node,
        """UNWIND range(0, 4) AS k CREATE (u:User {i: k}) WITH collect(u) AS users
        UNWIND $docs AS row CREATE (n:Doc) SET n = row[0]
        FOREACH (u IN [k IN row[1] | users[k]] | CREATE (u)-[:OWNS]->(n))
        FOREACH (_ IN [it IN [n.k] WHERE it % 40 = 6] | SET n:Rare)
        WITH collect(n) AS docs UNWIND $cites AS row WITH row, docs[row[1]] AS a, docs[row[2]] AS b
        CREATE (a)-[r:CITES]->(b) SET r = row[0]""",
        docs=docs,
        cites=cites,
    )
    for command in SCHEMA:
        await rows_of(node, command)
    await resample(node)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=3)) as server:
        await fill(server)
        yield server


@pytest.fixture(params=[0, math.inf], ids=["cache", "store"])
def engine(request, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", request.param)


async def check_one(run, chance):
    """Compare one random search with the model. Among equal scores, any choice is right."""
    is_node, is_text, is_optional = (chance.random() < it for it in (0.7, 0.4, 0.25))
    before, pattern, other = chance.choice(NODE_PATTERNS if is_node else RELATIONSHIP_PATTERNS)
    before, condition = before or "WITH 0 AS o", chance.choice(CONDITIONS)
    limit, skip = chance.choice([1, 2, 5, 20, 1_000]), chance.choice([0, 0, 3]) * is_text
    index = ("words" if is_text else "near") + ("" if is_node else "Cites")
    queries = [chance.choice(WORDS) if is_text else [chance.random(), 0.5] for _ in range(2)]
    parameters = {"user": chance.randrange(5), "queries": queries}
    kind, noun = "fulltext" if is_text else "vector", "node" if is_node else "relationship"
    call = f"db.index.{kind}.query{noun.title()}s('{index}', {'' if is_text else '9999, '}$query)"
    call += f" YIELD {noun} AS x, score RETURN x.k, score"
    scores = [dict(await run(f"CALL {call}", {"query": query})) for query in queries]
    inside = f"{kind.upper()} INDEX {index} FOR $queries[o % 2]"
    search = f"SEARCH x IN ({inside} {f'SKIP {skip}' * is_text} LIMIT {limit}) SCORE AS score"
    text = f"{before} {'OPTIONAL' * is_optional} MATCH {pattern} WHERE {condition} {search}"
    found = await run(f"{text} RETURN o, x.k, {other}, score", parameters)
    matches = await run(
        f"{before} MATCH {pattern} WHERE {condition} RETURN o, x.k, {other}", parameters
    )
    for (outer,) in await run(f"{before} RETURN o", {}):
        score_of, story = scores[outer % 2], (SEED, text, parameters, outer)
        own = [row[1:] for row in matches if row[0] == outer and row[1] in score_of]
        best = sorted((score_of[k] for k in dict(own)), reverse=True)[skip:][:limit]
        rows = [row[1:] for row in found if row[0] == outer]
        if is_optional and not best:
            assert [score for *_, score in rows] == [None], story
            continue
        chosen = {k: score for k, _, score in rows}
        assert list(chosen.values()) == pytest.approx(best, rel=0.011 if is_text else 1e-6), story
        assert chosen == pytest.approx({k: score_of[k] for k in chosen}), story
        assert sorted(row[:2] for row in rows) == sorted(it for it in own if it[0] in chosen), story
        assert [row[2] for row in rows] == sorted((row[2] for row in rows), reverse=True), story


async def check(execute, monkeypatch, request, count, **options):
    """Lower thresholds make this small graph take every path."""
    chance = random.Random(f"{SEED} {request.node.name}")

    async def run(text, parameters):
        return (await execute(text, parameters, **options)).rows

    monkeypatch.setattr(planning, "FEW_CANDIDATES", 100)
    monkeypatch.setattr(best_matches, "_HELD_HITS_MAX", 3)
    monkeypatch.setattr(operator, "_CACHED_PER_TEST", 2)
    for _ in range(count):
        monkeypatch.setattr(best_matches, "FEW_CANDIDATES", chance.choice([1, 2_000]))
        await check_one(run, chance)


COUNTS = pytest.mark.parametrize("count", [5, pytest.param(100, marks=pytest.mark.full)])


@COUNTS
@pytest.mark.usefixtures("engine")
async def test_a_search_gives_every_match_of_the_best_elements(node, monkeypatch, request, count):
    await check(node.execute_cypher, monkeypatch, request, count)


@COUNTS
@pytest.mark.usefixtures("engine")
async def test_the_pattern_and_the_search_see_their_transaction(node, monkeypatch, request, count):
    transaction = node.begin_cypher()
    try:
        for change in CHANGES:
            await transaction.run(change)
        await check(transaction.run, monkeypatch, request, count)
    finally:
        transaction.rollback()


@pytest.mark.full
@pytest.mark.parametrize("gate", [0, math.inf], ids=["current", "during an upgrade"])
async def test_shards_search_among_the_matches(monkeypatch, request, gate):
    set_sharded(monkeypatch)
    monkeypatch.setattr(sharded, "V0_10_SEARCH_CANDIDATES", gate)
    sent, split = [], sharded._split
    monkeypatch.setattr(sharded, "_split", lambda *given: sent.append(given) or split(*given))
    async with single_node(ClusterConfig(partition_count=3)) as node:
        await fill(node)
        await check(node.execute_cypher, monkeypatch, request, 30)
        transaction = node.begin_cypher()
        for change in CHANGES:
            await transaction.run(change)
        await check(transaction.run, monkeypatch, request, 30)
        transaction.rollback()
    assert bool(sent) == (gate == 0)


@pytest.mark.full
@pytest.mark.usefixtures("engine")
async def test_hidden_elements_and_properties_neither_match_nor_take_a_place(monkeypatch, request):
    async with single_node(CONFIG) as node:
        await rows_of(node, f"CREATE USER root SET PASSWORD '{SECRET}' CHANGE NOT REQUIRED")
        await fill(node)
        await rows_of(node, "MATCH (n:Doc) WHERE n.k % 4 = 0 SET n:Secret")
        await rows_of(node, "MATCH (n:Doc) WHERE n.k % 4 = 1 SET n:Sealed")
        ada = await user_with(node, "ACCESS ON DATABASE neo4j", "MATCH {*} ON GRAPH neo4j")
        await rows_of(node, "DENY TRAVERSE ON GRAPH neo4j NODES Secret TO own")
        await rows_of(node, "DENY READ {v, text} ON GRAPH neo4j NODES Sealed TO own")
        ada = replace(ada, principal=node.node.credentials.principals().of_user("ada"))
        await check(node.execute_cypher, monkeypatch, request, 50, client=ada)


@pytest.mark.full
async def test_an_old_snapshot_searches_the_old_versions_of_its_matches(monkeypatch, request):
    async with single_node(ClusterConfig(partition_count=3)) as node:
        await fill(node)
        then = (await node.execute_cypher("MATCH (n) RETURN count(n)")).timestamp
        for change in CHANGES:
            await rows_of(node, change)
        await check(node.execute_cypher, monkeypatch, request, 10)
        await check(node.execute_cypher, monkeypatch, request, 30, as_of=then)


NEAR = "SEARCH x IN (VECTOR INDEX near FOR [0.5, 0.5] LIMIT 6) SCORE AS s"


@pytest.mark.parametrize("pattern", ["(x:Doc)", "(:User {i: 1})-->(x)"])
async def test_a_condition_on_the_score_filters_after_the_limit(node, pattern):
    best = await rows_of(node, f"MATCH {pattern} WHERE x.k % 2 = 0 {NEAR} RETURN x.k, s")
    text = f"MATCH {pattern} {NEAR} WHERE s < $third AND x.k % 2 = 0 RETURN x.k, s"
    assert await rows_of(node, text, third=best[2][1]) == best[3:]


@pytest.mark.parametrize("later", ["WITH * WHERE x.k % 2 = 0", "MATCH (x) WHERE x.k % 2 = 0"])
async def test_a_later_clause_filters_after_the_limit(node, later):
    search = f"MATCH (:User {{i: 1}})-->(x) {NEAR}"
    even = [row for row in await rows_of(node, f"{search} RETURN x.k") if row[0] % 2 == 0]
    assert await rows_of(node, f"{search} {later} RETURN x.k") == even


async def test_the_filter_of_the_index_and_the_pattern_both_apply_first(node):
    inside = "SEARCH x IN (VECTOR INDEX near FOR [0.5, 0.5] WHERE x.k > 200 LIMIT 6)"
    expected = await rows_of(
        node, f"MATCH (:User {{i: 1}})-->(x) WHERE x.k > 200 {NEAR} RETURN x.k"
    )
    assert await rows_of(node, f"MATCH (:User {{i: 1}})-->(x) {inside} RETURN x.k") == expected
    assert len(expected) == 6


async def test_a_random_condition_is_evaluated_once_for_a_lone_node(node):
    assert len(await rows_of(node, f"MATCH (x:Doc) WHERE rand() < 0.5 {NEAR} RETURN x")) == 6


@pytest.mark.parametrize("pattern", ["(x)", "(x:Doc)", "(x:Doc|User)"])
async def test_a_label_that_the_index_implies_is_not_scanned(node, pattern):
    procedure = "CALL db.index.vector.queryNodes('near', 6, [0.5, 0.5]) YIELD node RETURN node.k"
    expected = await node.execute_cypher(procedure)
    result = await node.execute_cypher(f"MATCH {pattern} {NEAR} RETURN x.k")
    assert (result.rows, result.scanned) == (expected.rows, expected.scanned)


async def test_a_condition_may_have_a_search_of_its_own_but_not_a_third(node):
    def among(name, condition):
        inside = f"{name} IN (VECTOR INDEX near FOR [0.5, 0.5] LIMIT 3)"
        return f"MATCH ({name}:Doc) WHERE {condition} SEARCH {inside} RETURN {name}.k"

    rare = among("y", "y:Rare")
    twice = among("x", f"x.k IN COLLECT {{ {rare} }}")
    assert await rows_of(node, twice) == await rows_of(node, rare)
    with pytest.raises(CypherError, match="nested"):
        await rows_of(node, among("z", f"z.k IN COLLECT {{ {twice} }}"))


async def test_the_plan_shows_the_search_with_its_pattern(node):
    steps = await plan_of(node, f"EXPLAIN MATCH (:User {{i: 1}})-->(x) {NEAR} RETURN x.k")
    assert "FilteredSearch" in [step.name for step in steps]


async def test_a_statement_searches_among_what_it_has_written(node):
    transaction = node.begin_cypher()
    result = await transaction.run(
        f"""CREATE (u:User)-[:OWNS]->(:Doc {{k: -1, v: [9.0, 9.0]}}) WITH u
        MATCH (u)-->(x) {NEAR} SET x.found = true RETURN x.k, x.found"""
    )
    transaction.rollback()
    assert result.rows == [[-1, True]]


@pytest.mark.full
@pytest.mark.parametrize(
    "change",
    [
        "MATCH (u:User {i: 9}), (n:Doc {k: 2}) CREATE (u)-[:OWNS]->(n)",
        "MATCH (:User {i: 9})-->(n) SET n.v = [n.v[0] + 1, 0.0]",
    ],
    ids=["another match", "another vector"],
)
@pytest.mark.usefixtures("engine")
async def test_a_writer_conflicts_with_a_change_of_what_it_has_searched(node, change):
    await rows_of(node, "CREATE (:User {i: 9})-[:OWNS]->(:Doc {k: -1, v: [9.0, 9.0]})")
    transaction = node.begin_cypher()
    found = await transaction.run(f"MATCH (:User {{i: 9}})-->(x) {NEAR} RETURN x.k, s")
    assert [k for k, _ in found.rows] == [-1]
    await rows_of(node, change)

    async def write():
        await transaction.run("CREATE (:Answer)")
        await transaction.commit()

    try:
        with pytest.raises(Conflict):
            await write()
    finally:
        await rows_of(node, "MATCH (u:User {i: 9}), (n:Doc {k: -1}) DETACH DELETE u, n")


async def test_a_text_search_takes_an_analyzer_an_offset_and_a_parameter_as_its_index(node):
    text = "MATCH (x:Rare) SEARCH x IN (FULLTEXT INDEX $index FOR {} LIMIT 9) RETURN x.k"
    moons = await rows_of(node, text.format("'moon'"), index="words")
    stemmed = text.format("'moons' WITH ANALYZER 'english' OFFSET 1")
    assert await rows_of(node, stemmed, index="words") == moons[1:] != []
    for nothing in ("'moons'", "null"):
        assert await rows_of(node, text.format(nothing), index="words") == []


@pytest.mark.parametrize(
    ("pattern", "inside", "message"),
    [
        ("(x)", "VECTOR INDEX $null FOR [1]", "cannot be a parameter"),
        ("(x)", "VECTOR INDEX near FOR [1] SKIP 1", "only a full-text SEARCH"),
        ("(x)", "FULLTEXT INDEX words FOR 'a' WHERE x.k = 1", "no WHERE of its own"),
        ("(x)", "FULLTEXT INDEX words FOR x.text", "cannot use `x`"),
        ("(x)", "FULLTEXT INDEX words FOR 1", "a string after FOR"),
        (
            "(x)",
            "FULLTEXT INDEX words FOR 'a' WITH ANALYZER $null",
            "after WITH ANALYZER, not null",
        ),
        ("(x)", "FULLTEXT INDEX words FOR 'a' WITH ANALYZER 'none'", "analyzer"),
        ("(x)", "FULLTEXT INDEX words FOR 'a' SKIP $null", "SKIP of SEARCH"),
        ("(x)", "FULLTEXT INDEX $null FOR 'a'", "a string after FULLTEXT INDEX"),
        ("(x)", "FULLTEXT INDEX near FOR 'a'", "is a vector index"),
        ("(x:Absent {k: 1})", "FULLTEXT INDEX absent FOR 'a'", "no full-text index `absent`"),
        ("(x:Absent {k: 1})", "VECTOR INDEX near FOR [null]", "query vector must be"),
        ("ANY 2 (x)-->+()", "VECTOR INDEX near FOR [1]", "path selectors"),
        ("(x)-[* {k: s}]->()", "VECTOR INDEX near FOR [1]", "cannot use the score"),
    ],
)
async def test_a_bad_search_is_refused_with_its_reason(node, pattern, inside, message):
    text = f"MATCH {pattern} SEARCH x IN ({inside} LIMIT 1) SCORE AS s RETURN x"
    with pytest.raises(CypherError, match=message):
        await rows_of(node, text, null=None)
