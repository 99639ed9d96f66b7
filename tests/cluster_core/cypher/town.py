"""A small test graph, and shorthands for querying it."""

from collections.abc import Iterator
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import StorageConfig
from cluster_core.cypher.statements import PlanStep

NO_CACHE: Final = StorageConfig(column_cache_bytes_max=0)
STORAGES: Final = {"cache": StorageConfig(), "store": NO_CACHE}
"""Statements read the column cache, or the store."""

TOWN: Final = """
CREATE (ada:Person {name: 'Ada', age: 36}), (bob:Person {name: 'Bob', age: 25}),
       (cy:Person:Cook {name: 'Cy', age: 51}), (di:Person {name: 'Di'}), (rome:City {name: 'Rome'}),
       (ada)-[:KNOWS {since: 1}]->(bob), (bob)-[:KNOWS {since: 2}]->(cy),
       (cy)-[:KNOWS {since: 3}]->(ada), (ada)-[:KNOWS {since: 9}]->(cy),
       (ada)-[:LIVES_IN]->(rome), (cy)-[:LIVES_IN]->(rome)
"""


async def rows_of(node: KotobaCluster, statement: str, **parameters: Any) -> list[list[Any]]:
    return (await node.execute_cypher(statement, parameters, timeout_ms=60_000)).rows


async def value_of(node: KotobaCluster, statement: str, **parameters: Any) -> Any:
    ((value,),) = await rows_of(node, statement, **parameters)
    return value


async def resample(node: KotobaCluster) -> None:
    """Forget the statistics of a graph that was still being created. They expire by the clock."""
    await rows_of(node, "CALL db.resampleOutdatedIndexes()")


def steps_of(step: PlanStep) -> Iterator[PlanStep]:
    """In the order in which they run."""
    for child in step.children:
        yield from steps_of(child)
    yield step


async def plan_of(node: KotobaCluster, statement: str, **parameters: Any) -> list[PlanStep]:
    plan = (await node.execute_cypher(statement, parameters)).plan
    assert plan is not None
    return list(steps_of(plan))[:-1]
