"""API schemas for Cypher statements, their parameters and their results."""

from typing import TYPE_CHECKING, Annotated, Any, Final, Literal, TypeAliasType

from pydantic import Field, TypeAdapter

from cluster_core.common.types import Consistency
from kotoba_server.gateway.schemas.queries import StalenessMs
from kotoba_server.gateway.schemas.values import (
    COUNT_MAX,
    LIMITS,
    Omissible,
    PastTimeText,
    RequestModel,
    ResponseModel,
    TimestampText,
    between,
)

if TYPE_CHECKING:
    from fastapi.openapi.models import Example

__all__ = [
    "CYPHER_REQUEST",
    "DEPTH_MAX",
    "EXAMPLES",
    "BeginRequest",
    "BegunTransaction",
    "CommitRequest",
    "CommittedTransaction",
    "CypherAnswer",
    "CypherRequest",
    "TimeoutMs",
]

DEPTH_MAX: Final = 32
"""Nesting limit for lists and maps in a parameter."""

TimeoutMs = Annotated[
    int,
    Field(ge=1, le=COUNT_MAX),
    between(
        1,
        LIMITS.cypher_timeout_ms_max,
        description="After this time the statement fails with `timeout`. Default: the server's "
        "`cypher_timeout_ms`, one minute.",
    ),
]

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
    """A Cypher statement, executed as one transaction or as part of an open one."""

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
    transaction: Annotated[
        str | None,
        Field(description="The id of an open transaction, in which the statement then runs."),
    ] = None


CYPHER_REQUEST: TypeAdapter[CypherRequest] = TypeAdapter(CypherRequest)


class BeginRequest(RequestModel):
    """The options of an explicit transaction."""

    timeout_ms: Annotated[
        Annotated[int, Field(ge=1, le=COUNT_MAX)] | None,
        Field(
            description="After this time the transaction is rolled back. Default: one minute. "
            "The server's `cypher_timeout_ms_max` caps it."
        ),
    ] = None
    metadata: Annotated[
        dict[str, Any] | None,
        Field(
            description="Shown in the list of running transactions. The key `kotoba.isolation` "
            "chooses the isolation level: `serializable` or `read-committed`. "
            "With a time in `kotoba.as_of`, the transaction reads the past."
        ),
    ] = None
    read_only: Annotated[
        bool | None, Field(description="Refuse statements that write, and take no locks.")
    ] = None
    impersonated_user: Annotated[
        str | None, Field(description="Run as this user. It takes the privilege `IMPERSONATE`.")
    ] = None


class CommitRequest(RequestModel):
    """A commit has no options."""


class BegunTransaction(ResponseModel):
    """An open transaction."""

    id: str


class CommittedTransaction(ResponseModel):
    """A transaction that has committed."""

    timestamp: TimestampText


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
    system_updates: Annotated[
        Omissible[int], Field(description="1 if an administration command changed anything.")
    ] = None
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
    execution: Annotated[
        Literal["columns", "rows", "both"] | None,
        Field(description="With `PROFILE`: whether it ran on columns, or row by row."),
    ] = None
    children: list[PlanStep]


class StatementPosition(ResponseModel):
    """A place in a statement. `offset` counts characters from 0, the others from 1."""

    offset: int
    line: int
    column: int


class CypherNotification(ResponseModel):
    """A warning or advice about a statement that has succeeded."""

    code: Annotated[str, Field(description="Neo4j's code, `Neo.ClientNotification.…`.")]
    title: str
    description: str
    severity: Annotated[str, Field(description="`WARNING` or `INFORMATION`.")]
    category: Annotated[str, Field(description="Such as `UNRECOGNIZED` or `PERFORMANCE`.")]
    position: StatementPosition


class CypherAnswer(ResponseModel):
    """The result table of a statement. Each row has one value per column."""

    columns: list[str]
    rows: list[list[CypherValue]]
    truncated: Annotated[bool, Field(description="Always false: a result is whole, or an error.")]
    bound: Annotated[str | None, Field(description="Always null.")]
    timestamp: TimestampText
    statistics: CypherStatistics
    plan: Annotated[
        Omissible[PlanStep], Field(description="Present with `EXPLAIN` and `PROFILE`.")
    ] = None
    notifications: Annotated[
        Omissible[list[CypherNotification]], Field(description="Present if there are any.")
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
