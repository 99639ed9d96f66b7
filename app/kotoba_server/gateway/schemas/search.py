"""API schemas for searches in vector and full-text indexes."""

from typing import TYPE_CHECKING, Annotated, Final

from pydantic import Field, FiniteFloat

from cluster_core.common.types import Consistency
from kotoba_server.gateway.schemas.cypher import CypherValue, TimeoutMs
from kotoba_server.gateway.schemas.entities import Entity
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

__all__ = ["EXAMPLES", "SearchAnswer", "SearchRequest"]


class SearchRequest(RequestModel):
    """A search in one index, with exactly one of `text`, `query` and `vector`."""

    index: Annotated[str, Field(description="The name of a vector or full-text index.")]
    text: Annotated[
        Omissible[str],
        Field(description="Words, of which a hit has at least one. Nothing is an operator."),
    ] = None
    query: Annotated[Omissible[str], Field(description="A query in Lucene's syntax.")] = None
    vector: Annotated[
        Omissible[Annotated[list[FiniteFloat], Field(fail_fast=True)]],
        Field(description="The vector whose nearest neighbours are returned."),
    ] = None
    limit: Annotated[
        int,
        Field(ge=1, le=COUNT_MAX),
        between(1, LIMITS.query_rows_max, description="The maximum number of hits."),
    ] = 10
    filter: Annotated[
        Omissible[str],
        Field(
            description="A Cypher condition on the variable `hit`, of at most 4,096 characters. "
            "Only the nodes or edges that meet it are searched."
        ),
    ] = None
    parameters: Annotated[
        dict[str, CypherValue] | None,
        Field(description="The values of the `$name` parameters of `filter`."),
    ] = None
    include_vectors: Annotated[
        bool,
        Field(
            description="If false, hits lack their `VECTOR` values and the properties that vector "
            "indexes cover."
        ),
    ] = True
    consistency: Consistency = "strong"
    as_of: PastTimeText | None = None
    session: Annotated[
        TimestampText | None, Field(description="Same as the Kotoba-Session header.")
    ] = None
    max_staleness_ms: StalenessMs | None = None
    timeout_ms: TimeoutMs | None = None


class SearchHit(ResponseModel):
    """A node or edge that a search found."""

    entity: Entity
    score: Annotated[float, Field(description="BM25 for text; 0 to 1 for vectors.")]


class SearchAnswer(ResponseModel):
    """The hits of a search, best first."""

    hits: list[SearchHit]
    truncated: Annotated[bool, Field(description="Always false: too large a result is an error.")]
    timestamp: TimestampText


EXAMPLES: Final[dict[str, Example]] = {
    "text": {
        "summary": "Search for a user's words",
        "value": {"index": "articles", "text": "why do tides rise?"},
    },
    "query": {
        "summary": "Search with operators",
        "value": {"index": "articles", "query": "title:tide* AND moon", "limit": 3},
    },
    "vector": {
        "summary": "Find the nearest neighbours of a vector",
        "value": {"index": "embeddings", "vector": [0.9, 0.1, 0.0]},
    },
    "filter": {
        "summary": "Search what one person wrote",
        "value": {
            "index": "embeddings",
            "vector": [0.9, 0.1, 0.0],
            "filter": "EXISTS { (:Person {name: $name})-[:WROTE]->(hit) }",
            "parameters": {"name": "Alice"},
            "include_vectors": False,
        },
    },
}
