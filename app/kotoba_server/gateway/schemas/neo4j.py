"""API schemas of Neo4j's Query API and transactional HTTP API. Field names are Neo4j's."""

from typing import Annotated, Any, Final, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field
from pydantic.alias_generators import to_camel
from pydantic.json_schema import SkipJsonSchema

__all__ = [
    "Neo4jAnswer",
    "Neo4jErrors",
    "Neo4jNotificationsFilter",
    "Neo4jQuery",
    "Neo4jResults",
    "Neo4jStatement",
    "Neo4jStatements",
]

ITEMS_MAX: Final = 10_000
"""The statements or bookmarks of one request."""

_Object = dict[str, Any]
_Parameters = Annotated[_Object | None, Field(description="The values of the `$name` parameters.")]


def _unquoted(flag: object) -> object:
    return flag == "true" if flag in ("true", "false") else flag


_Flag = Annotated[bool | None, BeforeValidator(_unquoted)]


class _Model(BaseModel):
    model_config = ConfigDict(strict=True, alias_generator=to_camel, defer_build=True)


class Neo4jNotificationsFilter(_Model):
    minimum_severity_level: Literal["OFF", "WARNING", "INFORMATION"] | None = None
    disabled_categories: (
        Annotated[list[Annotated[str, Field(max_length=32)]], Field(max_length=32, fail_fast=True)]
        | None
    ) = None


class Neo4jQuery(_Model):
    """A request of the Query API. In an explicit transaction, the statement may be absent."""

    model_config = ConfigDict(extra="forbid")

    statement: Annotated[str | None, Field(examples=["RETURN 1"])] = None
    parameters: _Parameters = None
    include_counters: _Flag = None
    access_mode: Annotated[str | None, Field(description="`READ` or `WRITE`.")] = None
    bookmarks: Annotated[list[str], Field(max_length=ITEMS_MAX, fail_fast=True)] | None = None
    max_execution_time: Annotated[int | None, Field(ge=0, lt=1 << 31, description="Seconds.")] = (
        None
    )
    tx_metadata: Annotated[
        _Object | None,
        Field(
            description="Shown by `SHOW TRANSACTIONS`. The key `kotoba.isolation` chooses the "
            "isolation level: `serializable` or `read-committed`. "
            "With a time in `kotoba.as_of`, the transaction reads the past."
        ),
    ] = None
    impersonated_user: Annotated[
        str | None, Field(description="Run as this user. It takes the privilege `IMPERSONATE`.")
    ] = None
    tx_type: Annotated[
        Literal["EXPLICIT", "IMPLICIT"] | None,
        Field(description="`IMPLICIT` lets the first statement use `IN TRANSACTIONS`."),
    ] = None
    notifications_filter: Neo4jNotificationsFilter | None = None


class Neo4jStatement(_Model):
    statement: Annotated[str, Field(examples=["RETURN 1"])]
    parameters: _Parameters = None
    include_stats: _Flag = None
    result_data_contents: (
        Annotated[list[str], Field(max_length=8, description="`row`, `graph`, or both.")] | None
    ) = None


class Neo4jStatements(_Model):
    """A request of the transactional API. Unknown fields are ignored."""

    statements: Annotated[list[Neo4jStatement], Field(max_length=ITEMS_MAX, fail_fast=True)]
    tx_metadata: SkipJsonSchema[Any] = None
    """Read only to refuse a past time, which this API cannot serve."""
    impersonated_user: SkipJsonSchema[Any] = None
    """Read only to refuse it, since the statements would run as the caller."""


class Neo4jError(_Model):
    code: Annotated[str, Field(examples=["Neo.ClientError.Statement.SyntaxError"])]
    message: str


class Neo4jErrors(_Model):
    errors: list[Neo4jError]


class Neo4jAnswer(_Model):
    """A response of the Query API."""

    data: Annotated[_Object, Field(description="The `fields`, and the rows as `values`.")] = {}
    counters: _Object = {}
    notifications: list[_Object] = []
    query_plan: _Object = {}
    profiled_query_plan: _Object = {}
    bookmarks: list[str] = []
    transaction: Annotated[_Object, Field(description="Its `id`, and when it `expires`.")] = {}
    errors: Annotated[list[Neo4jError], Field(description="A read failed as it ran.")] = []


class Neo4jResults(_Model):
    """A response of the transactional API. A statement that fails gets a 2xx status too."""

    results: Annotated[list[_Object], Field(description="The `columns` and `data` of each.")]
    errors: list[Neo4jError]
    notifications: list[_Object] = []
    commit: Annotated[str, Field(description="The URL that commits the transaction.")] = ""
    transaction: Annotated[_Object, Field(description="When it `expires`.")] = {}
    last_bookmarks: list[str] = []
