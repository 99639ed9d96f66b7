"""Tests of the usage analysis: what it reports, and that nothing else can change a result."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.engine import prepare
from cluster_core.graph.evaluation.node_usage import NodeUsage
from tests.cluster_core.cypher.town import TOWN
from tests.cluster_core.single_node import single_node

ALL = None
"""As a usage, whole records. As its labels, every label."""

USAGES = {
    "MATCH (p:Person {name: 'Ada'}) RETURN p.age": ("Person", "age name"),
    "MATCH (p:Person&!Cook) RETURN count(p)": ("Cook Person", ""),
    "MATCH (p:%) RETURN count(*)": (ALL, ""),
    "MATCH (p) RETURN labels(p)": (ALL, ""),
    "MATCH (p:$('Co' + 'ok')) RETURN count(p)": (ALL, ""),
    "MATCH (a)-[k:KNOWS {since: 1}]->(b) RETURN k.since, type(k)": ("", ""),
    "MATCH ()-[k:KNOWS]->() RETURN startNode(k).name": ("", "name"),
    "MATCH (a)-[*1..2]->(b WHERE b.age > 30) RETURN count(*)": ("", "age"),
    "MATCH (a) ((x:Cook)-->(y {name: 'Ada'})){1,2} (b) RETURN count(*)": ("Cook", "name"),
    "MATCH t = (a)-->(b) RETURN [n IN nodes(t) | n.name]": ("", "name"),
    "MATCH (p) WHERE EXISTS { (p)-->(:City {name: 'Rome'}) } RETURN count(p)": ("City", "name"),
    "MATCH (p) RETURN [(p)-->(q:Cook) | q.age]": ("Cook", "age"),
    "MATCH (p) CALL (p) { RETURN p.age AS x UNION RETURN p.name AS x } RETURN x": ("", "age name"),
    "MATCH (p) WITH p ORDER BY p.age LIMIT 1 RETURN p {.name}": ("", "age name"),
    "MATCH (p) WITH collect(p) AS all RETURN all[0].name, size(all)": ("", "name"),
    "MATCH (p) WITH {it: p} AS m RETURN m.it.age": ("", "age it"),
    "MATCH (p) WITH count(p) AS n RETURN toString(n), round(avg(n))": ("", ""),
    "UNWIND [{name: 'Bob'}] AS row MATCH (p {name: toUpper(row.name)}) RETURN row['x']": (
        "",
        "name",
    ),
    "MATCH (p {name: 'Ada'}) MERGE (p)-[k:LIKES]->(:Tag) SET k += {a: p.age}": ("Tag", "age name"),
    "MATCH (p) FOREACH (i IN [1] | CREATE (:Copy {of: p.name}))": ("", "name"),
    "MATCH (p) RETURN p['name']": ALL,
    "MATCH (p) RETURN p {.*}": ALL,
    "MATCH (p) RETURN properties(p)": ALL,
    "MATCH (p) RETURN keys(p)": ALL,
    "MATCH (p) WITH collect(p) AS all UNWIND all AS q RETURN keys(q)": ALL,
    "MATCH (p) RETURN keys(head(COLLECT { MATCH (p)-->(q) RETURN q }))": ALL,
    "MATCH (p) RETURN apoc.convert.toJson([p])": ALL,
    "CALL () { RETURN {} AS x UNION MATCH (x) RETURN x } RETURN keys(x)": ALL,
    "CALL () { MATCH (x) RETURN x UNION RETURN {} AS x } RETURN keys(x)": ALL,
    "MATCH (p) CREATE (c:Copy) SET c = p": ALL,
    "CALL db.labels()": ALL,
}


async def usage_of(text):
    return (await prepare(text, LimitConfig())).node_usage


@pytest.mark.parametrize(("text", "names"), USAGES.items())
async def test_the_usage_names_what_the_text_reads(text, names):
    if names is not ALL:
        names = NodeUsage(*(ALL if some is ALL else (*some.split(),) for some in names))
    assert await usage_of(text) == names


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def town():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        await node.execute_cypher(TOWN)
        yield node


async def outcome_after(town, change, text):
    transaction = town.begin_cypher()
    await transaction.run(change)
    result = await transaction.run(text)
    transaction.rollback()
    return sorted(map(repr, result.rows)), result.effects


@pytest.mark.asyncio(loop_scope="module")
@pytest.mark.parametrize("text", [text for text, names in USAGES.items() if names is not ALL])
async def test_no_other_label_or_property_changes_the_result(text, town):
    usage = await usage_of(text)
    changes = [
        f"SET n.{name} = 7" for name in ("age", "name", "new") if name not in usage.properties
    ]
    if usage.labels is not None:
        labels = [label for label in ("Person", "Cook", "City") if label not in usage.labels]
        changes += [f"REMOVE n:{label}" for label in labels] + ["SET n:New"]
    unchanged = await outcome_after(town, "MATCH (n) SET n.same = null", text)
    assert await outcome_after(town, f"MATCH (n) {' '.join(changes)}", text) == unchanged
