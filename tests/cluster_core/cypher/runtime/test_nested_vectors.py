"""Differential test: random expressions on lists, maps and paths, as vectors and row by row.

``KOTOBA_DIFFERENTIAL_SEEDS=1000`` runs more seeds.
"""

import math
import os
import re
from collections import Counter
from random import Random

import pytest
import pytest_asyncio

from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime import grouping
from cluster_core.cypher.runtime.expressions import evaluators, loops, vectorized
from cluster_core.cypher.runtime.expressions.kernels import elements, lists
from cluster_core.cypher.runtime.expressions.list_builder import ListBuilder
from cluster_core.cypher.runtime.operators import expand
from cluster_core.cypher.runtime.operators import rows as row_operators
from cluster_core.cypher.runtime.vectors import arrow, flat
from cluster_core.cypher.semantics.comparison import sort_key
from tests.cluster_core.cypher.town import resample, rows_of
from tests.cluster_core.single_node import single_node

limit_batches = GraphView.limit_batches
pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.slow,
    pytest.mark.usefixtures("patient_statements"),
]

SEEDS = int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "1"))
STATEMENTS = 250
NODES = 12
PROPERTIES = {
    "i": [None, 0, 1, 2, 3, -1, -2],
    "f": [None, 0.0, -0.0, 1.0, 2.5],
    "s": [None, "", "i", "s", "é", "言葉", "🙂"],
    "m": [None, 1, 1.0, "i", True, [1]],
    "l": [None, [], [1], [2, 0, 1], [3, 3]],
    "t": [None, [], ["é"], ["i", "言葉"]],
}

SOURCES = [
    "MATCH p = (a:N)-[r:R*0..2]->(b)",
    "MATCH p = (a:N)<-[r:R*1..2]-()-[:S]-(b)",
    "MATCH p = (a:N)-[r*1..3]-(a) WITH *, a AS b",
    "MATCH p = (a:N) (()-[r:R]->(g)){1,2} (b) WITH *, last(g) AS c WITH a, c AS b, p, r",
    "MATCH (a:N) OPTIONAL MATCH p = (a)-[r:S*1..2]->(b)",
]
COLLECTED = """CALL () {
  MATCH (n:N) WITH n ORDER BY n.k RETURN collect(n) AS ns, collect(n.i) AS xs, collect(n.s) AS ss
}"""

GRAMMAR = {
    "int": (
        ["a.k", "a.i", "b.i", "1", "-1", "0", "length(p)", "size(r)"],
        [
            *("size(LIST)", "INTS[INT]", "head(INTS)", "last(INTS)", "NODE.i", "REL.i", "MAP.x"),
            *("(INT + INT)", "(6 / INT)", "reduce(v = INT, int IN INTS | v * 2 + INT)"),
            "reduce(v = 0, rel IN RELS | v + INT)",
        ],
    ),
    "text": (
        ["a.s", "b.s", "'é'", "'i'"],
        ["toUpper(TEXT)", "TEXTS[INT]", "NODE.s", "type(REL)", "MAP['y']"],
    ),
    "node": (
        ["a", "b"],
        [
            *("NODES[INT]", "last(NODES)", "startNode(REL)", "endNode(REL)"),
            *("apoc.rel.startNode(REL)", "apoc.rel.endNode(REL)"),
        ],
    ),
    "rel": (["r[0]"], ["RELS[INT]", "last(RELS)"]),
    "bool": (
        ["a.i > 0", "b.f < 1"],
        [
            *("INT IN INTS", "INT IN xs", "TEXT IN TEXTS", "NODE IN NODES", "ANY IN LIST"),
            *("INT < INT", "isEmpty(LIST)", "ANY IS NULL", "LIST = LIST", "(BOOL) AND (BOOL)"),
            *("all(int IN INTS WHERE BOOL)", "any(node IN NODES WHERE BOOL)"),
            *("none(rel IN RELS WHERE BOOL)", "single(int IN INTS WHERE BOOL)"),
            *("apoc.label.exists(NODE, 'N')", "apoc.node.id(NODE) = id(a)"),
            "apoc.rel.id(REL) = id(r[0])",
        ],
    ),
    "ints": (
        ["xs", "a.l", "[1, 0, 2]", "[a.i, b.i]", "range(0, a.i)"],
        [
            *("[INT, INT, INT]", "range(INT, INT)", "range(INT, INT, INT)", "INTS[INT..INT]"),
            *("INTS[INT..]", "INTS[..INT]", "(INTS + INTS)", "(INTS + INT)", "(INT + INTS)"),
            *("(INTS || INTS)", "tail(INTS)", "reverse(INTS)", "[int IN INTS WHERE BOOL | INT]"),
            *("[node IN NODES | INT]", "[rel IN RELS WHERE BOOL | INT]", "coalesce(INTS, INTS)"),
            *("CASE WHEN BOOL THEN INTS ELSE [] END", "reduce(w = [], int IN INTS | w + INT)"),
            "COLLECT { MATCH (a)-->(c) RETURN c.i ORDER BY c.k }",
        ],
    ),
    "texts": (
        ["ss", "a.t", "split(a.s + ' ' + b.s, ' ')", "labels(a)", "keys(b)"],
        ["[TEXT, TEXT]", "keys(REL)", "keys(MAP)", "labels(NODE)", "[text IN TEXTS WHERE BOOL]"],
    ),
    "nodes": (["ns", "nodes(p)", "[a, b]"], ["NODES[INT..]", "(NODES + NODE)", "reverse(NODES)"]),
    "rels": (["r", "relationships(p)"], ["tail(RELS)", "[rel IN RELS WHERE BOOL]"]),
    "map": (
        ["a {x: a.i, .s}", "b {x: 6 / coalesce(b.k + 1, 0), y: b.s}"],
        ["{x: INT, y: TEXT}", "{y: TEXT, z: ANY, x: INT}", "[MAP, MAP][INT]", "b {.*, x: INT}"],
    ),
    "list": (
        ["nodes(p)", "[a.f, b.f]"],
        [
            *("INTS", "TEXTS", "NODES", "RELS", "[ANY, ANY]", "[LIST, LIST]", "(LIST + ANY)"),
            *("[int IN INTS | ANY]", "[any IN ANY | ANY]", "[node IN NODES | MAP]", "LIST[INT..]"),
        ],
    ),
    "any": (
        ["a.m", "b.f", "null", "p", "date({year: 2000 + a.k})"],
        [
            *("INT", "TEXT", "(BOOL)", "LIST", "LIST", "MAP", "NODE", "LIST[INT]", "NODE[TEXT]"),
            *("INTS", "INTS", "[a.m][0][ANY]", "CASE WHEN BOOL THEN ANY ELSE ANY END"),
        ],
    ),
}
"""For each type, its leaves and its other forms. An upper-case type stands for an expression, and
a lower-case one before ``IN`` declares a variable."""
PLACEHOLDER = re.compile(rf"\b({'|'.join(GRAMMAR).upper()})\b")
ENDINGS = [
    "RETURN ANY",
    "RETURN INTS, (BOOL)",
    "WITH * WHERE BOOL RETURN LIST",
    "UNWIND LIST AS u RETURN a.k, u",
    "UNWIND ANY AS u UNWIND range(1, INT) AS j RETURN u, j",
    "WITH ANY AS u RETURN u, count(*) // grouped",
    "RETURN DISTINCT LIST, MAP // grouped",
    "WITH ANY AS u ORDER BY u RETURN collect(u) // grouped",
    "WITH a, ANY AS u ORDER BY u WITH a, collect(u) AS us RETURN a.k, us[1..], size(us) // grouped",
]


def expanded(random, form, depth, variables=()):
    """Replace the placeholders of ``form``. A loop's variable is visible after its source."""
    declared = re.search(r"\b([a-z]+) IN [A-Z]+ (WHERE|\|)", form)
    name = f"{declared[1]}{depth}" if declared else None

    def expression(match):
        kind, visible = match[1].lower(), variables
        if declared and match.start() > declared.end():
            visible = (*variables, (declared[1], name))
        own = [it for of, it in visible if of == kind]
        leaves, forms = GRAMMAR[kind]
        if own and random.random() < 0.6:
            return random.choice(own)
        if depth == 0 or random.random() < 0.2:
            return random.choice(leaves + own)
        return expanded(random, random.choice(forms), depth - 1, visible)

    if declared:
        form = form.replace(f"{declared[1]} IN", f"{name} IN", 1)
    return PLACEHOLDER.sub(expression, form)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    random = Random(0)

    def properties():
        return {key: random.choice(values) for key, values in PROPERTIES.items()}

    async with single_node(ClusterConfig(partition_count=2)) as node:
        for k in range(NODES):
            labels = random.choice(["", ":A", ":A:Ü"])
            await rows_of(node, f"CREATE (:N{labels} $values)", values=properties() | {"k": k})
        for index, kind in enumerate("RRS" * 7):
            await rows_of(
                node,
                f"MATCH (a {{k: $a}}), (b {{k: $b}}) CREATE (a)-[:{kind} $values]->(b)",
                a=random.randrange(NODES),
                b=random.randrange(NODES),
                values=properties(),
            )
            if index == 15:
                await rows_of(node, "MATCH ()-->()-->()-->() RETURN count(*)")  # builds the base
        await rows_of(node, "MATCH (n {k: 3}) SET n.added = 1 REMOVE n.i")
        await resample(node)
        yield node


async def outcome(node, statement):
    try:
        rows = await rows_of(node, statement)
    except CypherError as error:
        return "refused" if error.extra["cypher"]["type"] == "SyntaxError" else "error"
    form = sort_key if statement.endswith("grouped") else repr
    return sorted([form(plain(value)) for value in row] for row in rows)


def plain(value):
    """Replace the elements of a result by their ids."""
    if type(value) is list:
        return list(map(plain, value))
    if type(value) is dict:
        return {key: plain(item) for key, item in value.items()}
    if hasattr(value, "relationships"):
        return ["path", plain([*value.nodes]), plain([*value.relationships])]
    return getattr(value, "digest", None) or getattr(value, "id", value)


def count_results(monkeypatch, ran, owner, name):
    function = getattr(owner, name)

    async def counted(*arguments):
        result = await function(*arguments)
        ran[owner, name] += result is not None
        return result

    ran[owner, name] = 0
    monkeypatch.setattr(owner, name, counted)


@pytest.fixture
def ran(monkeypatch):
    """How often each kernel and each vectorized operator has given a result."""
    ran = Counter(dict.fromkeys([*lists.TABLE.values(), *elements.TABLE.values()], 0))
    for name in ("id", "elementid", "apoc.rel.id"):  # test_ids.py has these
        del ran[elements.TABLE[name]]
    applied = vectorized.applied

    async def counted(run, kernels, operands):
        for kernel in kernels:
            if (result := await applied(run, [kernel], operands)) is not None:
                ran[kernel[0]] += 1
                return result
        return None

    monkeypatch.setattr(vectorized, "applied", counted)
    for owner, name in [
        *((it, "_on_columns") for it in (loops.Comprehension, loops.Quantifier, loops.Reduce)),
        (vectorized.KeyedRead, "_read"),
        (vectorized.MapLiteral, "applied"),
        (vectorized.MapProjection, "vector"),
        (ListBuilder, "_joined"),
        (expand, "_path_vector"),
        (row_operators, "lists_of"),
        (lists, "_scanned"),
        (lists, "_hashed"),
    ]:
        count_results(monkeypatch, ran, owner, name)
    return ran


@pytest.mark.parametrize("seed", range(SEEDS))
async def test_vectors_agree_with_rows(node, seed, ran, monkeypatch):
    random, kinds = Random(seed), Counter()
    for _ in range(STATEMENTS):
        ending = expanded(random, random.choice(ENDINGS), random.randint(1, 3))
        statement = f"{COLLECTED} {random.choice(SOURCES)} {ending}"
        with monkeypatch.context() as patch:
            patch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
            patch.setattr(evaluators, "KERNEL_ROWS_MIN", math.inf)
            patch.setattr(loops, "COLUMN_ITEMS_MIN", math.inf)
            expected = await outcome(node, statement)
        with monkeypatch.context() as patch:
            mode = random.choice(["cache", "cache", "cache", "short batches", "store"])
            patch.setattr(cache_access, "CACHED_COST_MIN", math.inf if mode == "store" else 0)
            if mode == "short batches":
                patch.setattr("cluster_core.columns.reads.view.LIGHT_GROWTH", 1)
                patch.setattr(GraphView, "limit_batches", lambda view, _: limit_batches(view, 9))
            if random.random() < 0.5:
                for module in (evaluators, vectorized):
                    patch.setattr(module, "KERNEL_ROWS_MIN", 1)
                patch.setattr(loops, "COLUMN_ITEMS_MIN", 1)
                patch.setattr(loops, "_STEP_ROWS_MIN", 2)
                patch.setattr(arrow, "ROWS_MIN", 1)
                for module in (flat, grouping):
                    patch.setattr(module, "REPEATED_ROWS_MIN", 2)
            assert await outcome(node, statement) == expected, f"{mode}: {statement}"
        kinds[expected if type(expected) is str else "rows"] += 1
    assert kinds["rows"] > STATEMENTS * 0.6, kinds
    assert kinds["error"], kinds
    assert seed or all(ran.values()), [it for it, count in ran.items() if not count]
