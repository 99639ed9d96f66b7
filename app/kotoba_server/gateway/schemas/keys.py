"""API keys as clients make and see them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Final, Literal

from pydantic import Field, TypeAdapter
from typing_extensions import TypeAliasType

from cluster_core.catalog.api_keys import KEY_NAME_PATTERN
from kotoba_server.gateway.schemas.problems import problems
from kotoba_server.gateway.schemas.values import (
    AnswerModel,
    InstantText,
    PastTimeText,
    RequestModel,
)

__all__ = [
    "EXAMPLES",
    "KEY_REQUEST",
    "CreatedKey",
    "Key",
    "KeyRequest",
    "KeysAnswer",
    "document_access",
]

KeyRole = TypeAliasType("KeyRole", Literal["reader", "writer", "admin"])


class KeyRequest(RequestModel):
    """Who shall have a key, and what for."""

    name: Annotated[
        str,
        Field(
            pattern=KEY_NAME_PATTERN,
            examples=["shop"],
            description="Several keys may have it. An `Idempotency-Key` belongs to the name.",
        ),
    ]
    role: Annotated[KeyRole, Field(examples=["writer"])]
    expires_at: Annotated[
        PastTimeText | None, Field(description="RFC 3339, or a timestamp. Null: never.")
    ] = None


KEY_REQUEST: Final[TypeAdapter[KeyRequest]] = TypeAdapter(KeyRequest)


class Key(AnswerModel):
    """An API key, without the key itself: nobody has that but its owner."""

    id: Annotated[str, Field(description="How its SHA-256 begins.", examples=["0f3c5d7a9b1e2f40"])]
    name: str
    role: KeyRole
    created_at: InstantText
    expires_at: InstantText | None


class CreatedKey(Key):
    """It is shown this once."""

    key: Annotated[str, Field(description="To be sent as `Authorization: Bearer <key>`.")]


class KeysAnswer(AnswerModel):
    keys: list[Key]


EXAMPLES: Final[dict[str, Any]] = {
    "a program that writes": {"value": {"name": "shop", "role": "writer"}}
}


def document_access(document: dict[str, Any], roles: Mapping[tuple[str, str], str | None]) -> None:
    """Say in an OpenAPI document what keys are for: the role of each method and path, or None."""
    document["components"]["securitySchemes"] = {"ApiKey": {"type": "http", "scheme": "bearer"}}
    document["security"] = [{"ApiKey": []}, {}]  # the second: a cluster without keys
    refusals = problems("unauthorized", "forbidden", "rate_limited")
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            role = roles[method.upper(), path]
            if role is None:
                operation["security"] = []
                continue
            operation["x-kotoba-role"] = role
            for status, response in refusals.items():
                if role != "reader" or status != 403:
                    operation["responses"].setdefault(str(status), response)
