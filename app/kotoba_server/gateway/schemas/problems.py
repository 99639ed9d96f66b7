"""The problem document, and how endpoints declare the problems that they answer with."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field, WithJsonSchema
from typing_extensions import TypeAliasType

from kotoba_server.gateway.problems import ERRORS_BY_CODE
from kotoba_server.gateway.schemas.values import AnswerModel, CidText, Omissible

__all__ = ["Mistake", "Problem", "problems"]


class Mistake(AnswerModel):
    """One thing that is wrong with a request."""

    where: Annotated[str, Field(examples=["properties.age"])]
    why: Annotated[str, Field(examples=["a float that is not finite"])]


class Leader(AnswerModel):
    """The cluster node that leads a partition."""

    node_id: Annotated[str, Field(examples=["node1"])]
    address: Annotated[str, Field(examples=["127.0.0.1:8080"])]


class CypherFault(AnswerModel):
    """What is wrong with a statement, in the words of the openCypher TCK, and where."""

    type: Annotated[str, Field(examples=["SyntaxError"])]
    phase: Annotated[str, Field(description="`compile time` or `runtime`.")]
    detail: Annotated[str, Field(examples=["UndefinedVariable"])]
    line: Annotated[Omissible[int], Field(description="From 1, as the column.")] = None
    column: Omissible[int] = None


ProblemCode = TypeAliasType(
    "ProblemCode",
    Annotated[str, WithJsonSchema({"type": "string", "enum": sorted(ERRORS_BY_CODE)})],
)


class Problem(BaseModel):
    """Every error of the API (RFC 9457). Which of the later fields are there depends on `code`;
    there may be others."""

    model_config = ConfigDict(extra="allow")

    type: Annotated[str, Field(examples=["/problems/not_found"])]
    title: str
    status: int
    detail: str
    code: Annotated[ProblemCode | str, Field(description="Later versions may know more of them.")]
    errors: Annotated[Omissible[list[Mistake]], Field(description="`invalid_request`.")] = None
    cypher: Annotated[Omissible[CypherFault], Field(description="Of a Cypher statement.")] = None
    leader: Annotated[Omissible[Leader], Field(description="`not_leader`: ask there.")] = None
    cid: Annotated[Omissible[CidText], Field(description="What it is about.")] = None
    version: Annotated[
        Omissible[CidText], Field(description="`precondition_failed`: the version that there is.")
    ] = None
    limit: Annotated[Omissible[int], Field(description="`too_large`, `overloaded`.")] = None
    name: Annotated[Omissible[str], Field(description="Of the limit.")] = None
    setting: Annotated[Omissible[str], Field(description="The option that moves it.")] = None
    index: Annotated[Omissible[int], Field(description="Which operation failed.")] = None
    ref: Annotated[Omissible[str], Field(description="`dependency_failed`: on which.")] = None
    id: Annotated[Omissible[str], Field(description="`internal`: stands in the log.")] = None


def problems(*codes: str) -> dict[int | str, dict[str, Any]]:
    """``responses=`` of an endpoint that may answer with the problems ``codes``."""
    by_status: dict[int, list[str]] = {}
    for code in codes:
        by_status.setdefault(ERRORS_BY_CODE[code].status, []).append(code)
    return {status: _response(status, named) for status, named in sorted(by_status.items())}


def _response(status: int, codes: list[str]) -> dict[str, Any]:
    titles = "; ".join(f"`{code}`: {ERRORS_BY_CODE[code].title}" for code in codes)
    response: dict[str, Any] = {
        "description": titles,
        "content": {
            "application/problem+json": {"schema": {"$ref": "#/components/schemas/Problem"}}
        },
    }
    if status in (429, 503):
        response["headers"] = {"Retry-After": {"schema": {"type": "integer"}}}
    return response
