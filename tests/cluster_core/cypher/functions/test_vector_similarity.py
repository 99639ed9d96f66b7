"""``vector.similarity.*`` gives the same results on the column cache as row by row."""

import math
from random import Random

import pytest
import pytest_asyncio

from cluster_core.columns.generation import Generation
from cluster_core.columns.tables import vector_column
from cluster_core.columns.tables.vector_column import VectorColumn
from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.town import STORAGES, resample, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

_RANDOM = Random(36)
VECTORS = [[_RANDOM.gauss(0, 1) for _ in range(37)] for _ in range(150)]
VECTORS[5], VECTORS[6] = None, list(range(37))
QUERY = VECTORS[20]
ODD = ["text", 1.5, [], [1.0, 2.0], ["a"] * 37, [True] * 37]


async def fill(node):
    await rows_of(
        node,
        """CREATE (hub:Hub) WITH hub UNWIND range(0, size($vectors) - 1) AS i
        CREATE (:N {id: i, v: $vectors[i]})-[:R {id: i, v: $vectors[i]}]->(hub)""",
        vectors=VECTORS,
    )
    await rows_of(
        node, "MATCH (n:N) WHERE n.id > 99 RETURN vector.similarity.cosine(n.v, $q)", q=QUERY
    )
    await rows_of(node, "MATCH (n:N {id: 120}) SET n.v = $v", v=VECTORS[0])
    await rows_of(node, "MATCH (n:N {id: 121}) DETACH DELETE n")
    await rows_of(
        node, "UNWIND range(0, size($odd) - 1) AS i CREATE (:Odd {id: i, v: $odd[i]})", odd=ODD
    )
    await resample(node)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def nodes():
    cached, stored = (ClusterConfig(partition_count=2, storage=it) for it in STORAGES.values())
    async with single_node(cached) as one, single_node(stored) as other:
        await fill(one)
        await fill(other)
        yield one, other


@pytest.fixture
def scored(monkeypatch):
    """The number of rows in each call of the kernel."""
    counts, scores = [], VectorColumn.scores

    def counted(self, rows, *rest):
        counts.append(len(rows))
        return scores(self, rows, *rest)

    monkeypatch.setattr(VectorColumn, "scores", counted)
    return counts


@pytest.mark.parametrize("function", ["vector.similarity.cosine", "vector.similarity.euclidean"])
@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (n:N) RETURN n.id, @(n.v, $q) AS s ORDER BY s DESC, n.id LIMIT 9",
        "MATCH (n:N) WHERE n.id % 3 = 0 RETURN n.id ORDER BY @($q, n.v) DESC, n.id LIMIT 9",
        "MATCH (n:N) WITH n, @(n.v, $q) AS s WHERE s > 0.015 RETURN n.id, s ORDER BY n.id",
        "MATCH ()-[r:R]->() RETURN r.id, @(r.v, $q) ORDER BY r.id",
        "MATCH (m:N {id: 7}), (n:N) RETURN n.id, @(m.v, n.v) ORDER BY n.id",
        "MATCH (m:N {id: 7}) WITH m.v AS q MATCH (n:N) RETURN n.id, @(n.v, q) ORDER BY n.id",
        "MATCH (m:N)-->()<--(n:N) WHERE m.id < 3 RETURN m.id, n.id, @(n.v, $q) ORDER BY m.id, n.id",
        "MATCH (m:N) OPTIONAL MATCH (n:N {id: m.id * 2}) RETURN m.id, @(n.v, $q) ORDER BY m.id",
        "MATCH (n) WHERE n:N AND @(n.v, $q) < 1 RETURN count(*)",
    ],
)
async def test_the_kernel_agrees_with_the_function(nodes, scored, statement, function):
    cached, stored = [await rows_of(it, statement.replace("@", function), q=QUERY) for it in nodes]
    assert cached == stored
    assert cached
    assert sum(scored) > 40


async def test_vectors_beyond_the_budget_are_read_back_without_decoding(nodes, monkeypatch):
    shrink = Generation.shrink
    monkeypatch.setattr(Generation, "shrink", lambda it, _: shrink(it, 0))
    monkeypatch.setattr(vector_column, "SLAB_FLOATS", 8 * 37)
    statement = "MATCH ()-[r:R]->() WITH r.id AS id, vector.similarity.euclidean(r.w, $q) AS s "
    statement += "RETURN id, s ORDER BY id"
    for node in nodes:
        await rows_of(node, "MATCH ()-[r:R]->() SET r.w = r.v")
    nodes[0].node.default.statements.columns._discard()
    first, stored = [await rows_of(it, statement, q=QUERY) for it in nodes]
    decoded, fill = [], VectorColumn._fill
    monkeypatch.setattr(VectorColumn, "_fill", lambda *it: decoded.extend(it[2]) or fill(*it))
    assert await rows_of(nodes[0], statement, q=QUERY) == first == stored
    assert 0 < len(decoded) < 8  # the last slab, which the tail shares


@pytest.mark.parametrize(
    ("pattern", "query"),
    [
        *((f"(n:Odd {{id: {it}}})", QUERY) for it in range(len(ODD))),
        *(("(n:N)", it) for it in ([0] * 37, [math.nan] * 37, [math.inf] * 37, [1], [None] * 37)),
    ],
)
async def test_an_invalid_vector_is_an_error(nodes, pattern, query):
    messages = set()
    for node in nodes:
        with pytest.raises(CypherError, match=r"vector\.similarity\.cosine") as raised:
            await rows_of(
                node, f"MATCH {pattern} RETURN vector.similarity.cosine(n.v, $q)", q=query
            )
        messages.add(str(raised.value))
    assert len(messages) == 1


@pytest.mark.parametrize(
    ("call", "score"),
    [
        ("euclidean([4, 5, 6], [2.0, 8.0, 3.0])", 0.043478261679410934),
        ("euclidean([3e38], [-3e38])", 0.0),
        ("cosine([0.1, 0.2, 0.7], [0.1, 0.2, 0.7])", 1.0),
        ("cosine([1e100, 0], [-1e-100, 0])", 0.0),
        ("cosine(null, [1])", None),
    ],
)
async def test_scores_have_single_precision_and_exact_bounds(nodes, call, score):
    assert await value_of(nodes[0], f"RETURN vector.similarity.{call}") == score
