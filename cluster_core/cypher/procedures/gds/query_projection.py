"""Legacy Cypher projection: ``gds.graph.project.cypher`` builds a graph from two queries.

They are dynamic Cypher of a procedure that only reads, so they cannot write, and have the caller's
transaction, database and privileges. Their rows go to the aggregate of ``aggregation.py``.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures.algo.options import Options
from cluster_core.cypher.procedures.apoc.inner_statements import results
from cluster_core.cypher.procedures.arguments import elements_of, present
from cluster_core.cypher.procedures.gds.aggregation import CypherProjection
from cluster_core.cypher.procedures.gds.calls import JOB_OPTIONS, one_row
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.values import Datum, Kind, kind_of

__all__ = ["PROJECT_CYPHER"]

_ID_BYTES: Final = 200
_QUERIES: Final = ("nodeQuery", "relationshipQuery")

_Record = dict[str, Datum]


async def _pages(
    call: Invocation, query: str, parameters: Datum, *id_columns: str
) -> AsyncGenerator[list[_Record]]:
    async with aclosing(results(call, query, parameters)) as parts:
        async for part in parts:
            if missing := [name for name in id_columns if name not in part.columns]:
                raise argument_error(f"a query lacks the column `{missing[0]}`: name it with AS")
            records = [dict(zip(part.columns, row, strict=True)) for row in part.rows]
            for name in id_columns:
                for record in records:
                    if type(record[name]) not in (int, float, str):
                        raise type_error(f"`{name}` must be an id, not {kind_of(record[name])}")
            await call.spend(2 * len(records))
            yield records


async def _project(
    call: Invocation, name: Datum, node_query: Datum, relationship_query: Datum, config: Datum
) -> _Record:
    options = Options(
        config, *JOB_OPTIONS, "readConcurrency", "validateRelationships", "parameters"
    )
    parameters = options.value("parameters", Kind.MAP)
    is_strict = options.flag("validateRelationships", default=True)
    queries = dict(zip(_QUERIES, (node_query, relationship_query), strict=True))
    for key, query in queries.items():
        present(query, key)
    projection, nodes = CypherProjection(call), dict[Datum, Datum]()
    async with aclosing(_pages(call, node_query, parameters, "id")) as pages:
        async for records in pages:
            ids = [record.pop("id") for record in records]
            call.keep(_ID_BYTES * len(ids))
            are_cids = any(type(key) is str for key in ids)  # as id() returns them over HTTP
            found = await elements_of(call, "nodes", ids) if are_cids else ids
            nodes.update(zip(ids, found, strict=True))
            await projection.add(
                (name, node, None, _data(record, "labels", "sourceNodeLabels", "sourceNode"))
                for node, record in zip(found, records, strict=True)
            )
    if not nodes:
        raise argument_error("the `nodeQuery` returned no nodes")
    async with aclosing(_pages(call, relationship_query, parameters, "source", "target")) as pages:
        async for records in pages:
            rows = []
            for record in records:
                ends = nodes.get(record.pop("source")), nodes.get(record.pop("target"))
                if None not in ends:
                    data = _data(record, "type", "relationshipType", "relationship")
                    rows.append((name, *ends, data))
                elif is_strict:
                    problem = "a relationship has an end that the `nodeQuery` did not return"
                    raise argument_error(f"{problem}: set `validateRelationships` to false")
            await projection.add(rows)
    return (await projection.result() or {}) | queries


def _data(record: _Record, column: str, key: str, owner: str) -> _Record:
    """Return a ``dataConfig`` with ``column`` under ``key``, and the others as properties."""
    return {key: record.pop(column, None), f"{owner}Properties": record}


_TEXTS: Final = dict.fromkeys(_QUERIES, Kind.STRING)
PROJECT_CYPHER: Final = one_row(
    "gds.graph.project.cypher",
    {"graphName": Kind.STRING, **_TEXTS, "configuration": Kind.MAP},
    {
        **_TEXTS,
        "graphName": Kind.STRING,
        **dict.fromkeys(("nodeCount", "relationshipCount", "projectMillis"), Kind.INTEGER),
    },
    _project,
    "Builds a named graph from a query for nodes and one for relationships.",
    {},
)
