"""Differential test: statements on text and temporal vectors, against the row-wise engine."""

import math
from collections import Counter
from itertools import repeat
from random import Random

import pytest
import pytest_asyncio

from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime import grouping
from cluster_core.cypher.runtime.expressions import evaluators, vectorized
from cluster_core.cypher.runtime.expressions.kernels import temporal_constructors, temporals
from cluster_core.cypher.runtime.operators import accumulators, sorting
from cluster_core.cypher.runtime.vectors import Temporals, Texts, arrow
from cluster_core.graph.model.temporal import LocalDateTime, zoned
from cluster_core.graph.model.temporal.types import DAY_NS
from tests.cluster_core.cypher.runtime.test_temporal_kernels import MAKERS
from tests.cluster_core.cypher.runtime.test_text_kernels import PIECES
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.slow,
    pytest.mark.usefixtures("patient_statements"),
]

NODES = 70
TEXTS = [
    "toLower(n.text)",
    "left(n.text + n.k, 2)",
    "split(n.text, ' ')[0]",
    "coalesce(trim(n.text), 'none')",
    "CASE WHEN n.k % 3 = 0 THEN toUpper(n.text) WHEN n.k % 3 = 1 THEN n.text END",
    "CASE WHEN n.text =~ '(?i).*a.*' THEN toString(n.k) ELSE size(right(n.text, 3)) END",
    "toLower(n.mixed)",
]
TIMES = [
    *(f"n.{kind}" for kind in MAKERS),
    "n.utc",
    "n.offsets",
    "n.local",
    "n.mixed",
    "date(n.datetime)",
    "datetime.truncate('month', n.datetime)",
    "datetime({epochSeconds: n.k * 1000003}) - n.duration",
    "duration.between(n.date, n.utc)",
    "toString(n.localdatetime + duration({hours: n.k}))",
    "CASE WHEN n.k < 30 THEN date(n.utc) WHEN n.k < 50 THEN date('2024-01-01') END",
    "CASE WHEN n.k < 30 THEN date(n.utc) ELSE localdatetime(n.date) END",
    "date({year: 2023, month: 2, day: n.k})",
]
ENDINGS = [
    "RETURN x, count(*) ORDER BY x",
    "RETURN DISTINCT x ORDER BY x DESC",
    "RETURN k, x ORDER BY x, k",
    "RETURN k ORDER BY x DESC, k LIMIT 3",
    "RETURN k ORDER BY x, k LIMIT 3",
    "RETURN k % 4 AS g, min(x), max(x), count(x), count(DISTINCT x) ORDER BY g",
    "WITH x ORDER BY k WITH collect(x) AS xs UNWIND xs AS y RETURN y, y = xs[1], y < xs[2]",
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    random = Random(0)
    pools = {kind: [make(random) for _ in range(25)] for kind, make in MAKERS.items()}
    pools["utc"] = [zoned(random.randrange(-(10**18), 10**18), 0) for _ in range(25)]
    pools["offsets"] = [
        zoned(it.epoch_ns, offset_s)
        for it in pools["utc"][:6]
        for offset_s in (-64_800, 900, 64_800)
    ]
    pools["local"] = [
        LocalDateTime(days, nanos) for days in (-106_750, -1, 106_750) for nanos in (0, DAY_NS - 1)
    ]
    pools["text"] = ["".join(random.choices(PIECES, k=random.randrange(6))) for _ in range(40)]
    pools["mixed"] = [pool[0] for pool in pools.values()]
    rows = [
        {key: random.choice(pool) for key, pool in pools.items() if random.random() < 0.9}
        | {"k": k}
        for k in range(NODES)
    ]
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(node, "UNWIND $rows AS row CREATE (n:N) SET n = row", rows=rows)
        yield node


async def outcome(node, statement):
    try:
        return repr(await rows_of(node, statement))
    except CypherError as error:
        assert error.extra["cypher"]["type"] != "SyntaxError", statement  # noqa: PT017
        return "error"


def set_thresholds(patch, rows):
    for module in (arrow, temporals, temporal_constructors):
        patch.setattr(module, "ROWS_MIN", rows)
    patch.setattr(evaluators, "KERNEL_ROWS_MIN", rows)
    patch.setattr(accumulators, "RUN_ROWS_MIN", rows)
    patch.setattr(grouping, "REPEATED_ROWS_MIN", rows)


@pytest.mark.parametrize(("kind", "expressions"), [(Texts, TEXTS), (Temporals, TIMES)])
async def test_vectors_agree_with_rows(node, monkeypatch, kind, expressions):
    random, ran = Random(0), Counter()

    def count(owner, name):
        method = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *it: ran.update([name]) or method(*it))

    for name in (names := ["ranks", "joined", "key_columns"]):
        count(kind, name)
    if kind is Temporals:
        count(vectorized, "_temporals")
        names.append("_temporals")
    for expression in expressions:
        for ending in ENDINGS:
            statement = f"MATCH (n:N) WITH n.k AS k, {expression} AS x {ending}"
            with monkeypatch.context() as patch:
                set_thresholds(patch, math.inf)
                patch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
                patch.setattr(sorting, "_best", lambda *_: None)
                expected = await outcome(node, statement)
            with monkeypatch.context() as patch:
                set_thresholds(patch, 2)
                cost, rows = random.choice([(0, 100), (0, 100), (0, 16), (math.inf, 100)])
                patch.setattr(cache_access, "CACHED_COST_MIN", cost)
                patch.setattr(GraphView, "sizes", lambda *_, rows=rows: repeat(rows))
                assert await outcome(node, statement) == expected, (statement, cost, rows)
    assert all(ran[name] for name in names), ran
