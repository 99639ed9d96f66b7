"""API schemas for Cypher statements, their parameters and their results."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from fastapi.openapi.models import Example
from pydantic import Field, TypeAdapter
from typing_extensions import TypeAliasType

from cluster_core.common.time_slice import TimeSlice
from cluster_core.common.types import Consistency
from cluster_core.cypher.values import Datum
from cluster_core.graph.values import value_from_json
from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.schemas.operations import TimeoutMs
from kotoba_server.gateway.schemas.queries import StalenessMs
from kotoba_server.gateway.schemas.values import (
    Omissible,
    PastTimeText,
    RequestModel,
    ResponseModel,
    TimestampText,
)

__all__ = ["CYPHER_REQUEST", "DEPTH_MAX", "EXAMPLES", "CypherAnswer", "CypherRequest"]

DEPTH_MAX: Final = 32
"""Nesting limit for lists and maps in a parameter."""

_NOT_FINITE: Final = ("NaN", "Infinity", "-Infinity")

CypherValue = TypeAliasType(
    "CypherValue",
    Annotated[
        Any,
        Field(
            description="Any JSON. An object whose only key is `/` is a typed value: a property "
            'value, `{"/": {"float": "NaN"}}`, `{"/": {"map": …}}`, and in rows '
            '`{"/": {"node": …}}`, `{"/": {"edge": …}}` and `{"/": {"path": {"nodes", '
            '"edges"}}}`. A float has a decimal point or an exponent.',
        ),
    ],
)


class CypherRequest(RequestModel):
    """A Cypher statement, executed as one transaction."""

    statement: str
    parameters: Annotated[
        dict[str, CypherValue] | None, Field(description="The values of the `$name` parameters.")
    ] = None
    consistency: Annotated[
        Consistency, Field(description="A statement that writes is always `strong`.")
    ] = "strong"
    as_of: Annotated[
        PastTimeText | None, Field(description="A past time, for a read-only statement.")
    ] = None
    session: Annotated[
        TimestampText | None,
        Field(description="Same as the Kotoba-Session header, for a read-only statement."),
    ] = None
    max_staleness_ms: Annotated[
        StalenessMs | None, Field(description="With `eventual`: the maximum age of the data.")
    ] = None
    timeout_ms: TimeoutMs | None = None

    async def given(self, pace: TimeSlice) -> dict[str, Datum]:
        """Convert the parameters to Cypher values. Raises InvalidRequest."""
        return await _entries(self.parameters or {}, "parameters", 0, pace)


CYPHER_REQUEST: TypeAdapter[CypherRequest] = TypeAdapter(CypherRequest)


async def _datum(document: Any, where: str, depth: int, pace: TimeSlice) -> Datum:
    """Convert one value. Each counts against the time slice: a zoned date takes 20 µs."""
    await pace.spend(1)
    if depth > DEPTH_MAX:
        raise invalid(where, f"is nested more than {DEPTH_MAX} deep")
    match document:
        case list():
            places = enumerate(document)
            return [await _datum(item, f"{where}.{at}", depth + 1, pace) for at, item in places]
        case dict() if document.keys() != {"/"}:
            return await _entries(document, where, depth, pace)
        case {"/": {"map": dict(entries), **more}} if not more:
            return await _entries(entries, where, depth, pace)
        case {"/": {"float": str(name), **more}} if name in _NOT_FINITE and not more:
            return float(name)
        case {"/": {"node": _} | {"edge": _} | {"path": _}}:
            raise invalid(
                where, "cannot be a parameter; pass a CID and compare it with elementId()"
            )
    return value_from_json(document, where)


async def _entries(
    document: dict[str, Any], where: str, depth: int, pace: TimeSlice
) -> dict[str, Datum]:
    return {
        key: await _datum(item, f"{where}.{key:.40}", depth + 1, pace)
        for key, item in document.items()
    }


class CypherStatistics(ResponseModel):
    """The statement's net changes and its cost."""

    nodes_created: int
    nodes_deleted: int
    relationships_created: int
    relationships_deleted: int
    properties_set: int
    labels_added: int
    labels_removed: int
    indexes_added: int
    indexes_removed: int
    constraints_added: int
    constraints_removed: int
    scanned: int
    elapsed_ms: float
    consistency: Annotated[
        Literal["strong", "read_your_writes", "eventual", "as_of"],
        Field(description="The consistency provided, which may be stronger than requested."),
    ]


class PlanStep(ResponseModel):
    """An operator of a query plan, with its inputs."""

    name: str
    details: str
    variables: list[str]
    estimated_rows: float | None
    rows: Annotated[int | None, Field(description="With `PROFILE`: rows produced.")]
    scanned: Annotated[int | None, Field(description="With `PROFILE`: entries read.")]
    time_ms: Annotated[
        float | None,
        Field(description="With `PROFILE`: time in this operator, without its children."),
    ] = None
    children: list[PlanStep]


class CypherAnswer(ResponseModel):
    """The result table of a statement. Each row has one value per column."""

    columns: list[str]
    rows: list[list[CypherValue]]
    truncated: Annotated[bool, Field(description="There are more rows than these.")]
    bound: Annotated[str | None, Field(description="The limit that truncated the rows.")]
    timestamp: TimestampText
    statistics: CypherStatistics
    plan: Annotated[
        Omissible[PlanStep], Field(description="Present with `EXPLAIN` and `PROFILE`.")
    ] = None


EXAMPLES: Final[dict[str, Example]] = {
    "read": {
        "summary": "Find Alice's friends",
        "value": {
            "statement": "MATCH (:Person {name: $name})-[:KNOWS]->(friend) RETURN friend.name",
            "parameters": {"name": "Alice"},
        },
    },
    "write": {
        "summary": "Create two people who know each other",
        "value": {
            "statement": "CREATE p = (:Person {name: 'Alice'})-[:KNOWS]->(:Person {name: 'Bob'}) "
            "RETURN p"
        },
    },
    "explain": {
        "summary": "Show the plan of a statement",
        "value": {"statement": "EXPLAIN MATCH (p:Person) WHERE p.age > 30 RETURN count(*)"},
    },
}
