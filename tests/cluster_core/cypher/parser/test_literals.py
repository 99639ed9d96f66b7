"""Tests of auto-parameterization. A shared plan must behave like one for the text alone."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.cypher import engine
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser.literals import Literals
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.town import plan_of, resample, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

VALUES = [
    *("1", "23", "-1", "-23", "0", "1.0", "23e0", "0x17", "023", "9223372036854775808", "1e999"),
    *("'n1'", '"n23"', r"'\u006e2'", r"'\uZ'", "'a\n\\' // 1'", "[1, 2]", "[23,\n4]", "[1, 2.0]"),
    *("['n1', ']']", "[\"n2\", 'n3']", "[1, 'n1']", "[1, 02]", "(1)", "(23)"),
]
FORMS = [
    "MATCH (n:N {id: #}) /* ' */ RETURN n.id AS `1`, # // 2",
    "MATCH (n:N) WHERE n.id IN # OR n.name = # RETURN n.id ORDER BY n.id",
    "MATCH (n:N) WHERE n.id = # < 10 RETURN n.id",
    "MATCH (n:N {id: #}) RETURN n.id / 0",
    "MATCH (n:N {id: #}) RETURN $missing",
    "MATCH (n:N {id: #}) MATCH (a:Absent), (b:N) RETURN b.unknown",
    "MATCH (n:N) WITH n.id = # AS found, count(*) AS c WHERE n.id = # RETURN c",
    "MATCH (n:N {id: #}) RETURN n.id LIMIT #",
    "UNWIND # AS x RETURN toUpper(x)",
    "UNWIND [{a: 2-#, b: abs(#), c: range(1, #)}] AS x RETURN x",
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=8)) as node:
        properties = "{id: i, name: 'n' + i, state: CASE i WHEN 1 THEN 'rare' ELSE 'usual' END}"
        await rows_of(node, f"UNWIND range(1, 24) AS i CREATE (:N {properties})")
        await resample(node)
        yield node


async def outcome(node, text):
    try:
        result = await node.execute_cypher(text, client=ClientInfo(wants_notifications=True))
    except CypherError as error:
        return error.detail, error.extra
    return result.columns, repr(result.rows), result.notifications


@pytest.mark.slow
@pytest.mark.parametrize("form", FORMS)
async def test_rows_columns_errors_and_notifications_are_those_of_the_text(node, monkeypatch, form):
    monkeypatch.setattr("cluster_core.coordinator.statements.execution.notifier.WINDOW_S", 0)
    texts = [form.replace("#", value) for value in VALUES]
    shared = {text: await outcome(node, text) for text in texts}
    monkeypatch.setattr(engine, "_programs", engine._ProgramCache())
    monkeypatch.setattr(Literals, "lift", lambda *_: {})
    assert shared == {text: await outcome(node, text) for text in texts}


@pytest.mark.parametrize(
    "form",
    [
        "MATCH (n:N {id: #, state: 'usual'}) WHERE n.id > 1 RETURN n.id LIMIT 5",
        "MATCH (n:N) WITH * WHERE n.name = 'n#' RETURN n.id",
        "MATCH (n:N) WHERE EXISTS { MATCH (n {id: #}) } RETURN n.id",
        "MERGE (m:M {key: #}) ON CREATE SET m += {a: [#, 1]} RETURN m.a[0]",
        "CREATE (m:M {day: date('2020-01-#')}) RETURN m.day.day",
        pytest.param(f"MATCH (n:N) WHERE n.id IN [{'99, ' * 5_000}#] RETURN n.id", id="long list"),
    ],
)
async def test_other_data_is_not_parsed(node, monkeypatch, form):
    assert await value_of(node, form.replace("#", "11")) == 11
    monkeypatch.setattr(engine, "parse", None)
    assert await value_of(node, form.replace("#", "22")) == 22


async def test_a_plan_shows_its_own_literals_and_knows_a_frequent_value(node):
    for state, rows in (("rare", 1), ("usual", 23)):
        steps = await plan_of(node, f"EXPLAIN MATCH (n:N {{state: '{state}'}}) RETURN n")
        assert steps[-1].estimated_rows == pytest.approx(rows, abs=2)
    for name in ("'n1'", "'n23'"):
        steps = await plan_of(node, f"PROFILE MATCH (n:N {{name: {name}}}) RETURN n")
        assert any(name in step.details for step in steps)


async def test_a_shared_plan_admits_no_text_with_too_many_tokens():
    limits = LimitConfig(cypher_tokens_max=265)
    await engine.prepare(f"UNWIND {[1] * 128} AS x RETURN x", limits)
    with pytest.raises(TooLarge):
        await engine.prepare(f"UNWIND {[1] * 140} AS x RETURN x", limits)
