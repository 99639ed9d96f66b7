"""API schemas for API keys, and the security section of the OpenAPI document."""

from collections.abc import Mapping
from typing import Annotated, Any, Final, Literal, TypeAliasType

from pydantic import Field

from cluster_core.catalog.access.api_keys import KEY_DATABASES_MAX, KEY_NAME_PATTERN
from kotoba_server.gateway.schemas.problems import problems
from kotoba_server.gateway.schemas.values import (
    InstantText,
    PastTimeText,
    RequestModel,
    ResponseModel,
)

__all__ = [
    "EXAMPLES",
    "CreatedKey",
    "Key",
    "KeyRequest",
    "KeysAnswer",
    "document_access",
]

KeyRole = TypeAliasType("KeyRole", Literal["reader", "writer", "admin"])


class KeyRequest(RequestModel):
    """The name, role and expiry of a new API key."""

    name: Annotated[
        str,
        Field(
            pattern=KEY_NAME_PATTERN,
            examples=["shop"],
            description="Several keys may share a name. An `Idempotency-Key` is scoped to the "
            "name.",
        ),
    ]
    role: Annotated[KeyRole, Field(examples=["writer"])]
    expires_at: Annotated[
        PastTimeText | None,
        Field(description="RFC 3339 or a timestamp. Null means that the key never expires."),
    ] = None
    databases: Annotated[
        list[Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$")]] | None,
        Field(
            min_length=1,
            max_length=KEY_DATABASES_MAX,
            description="The only databases that the key may use. Null means all.",
        ),
    ] = None


class Key(ResponseModel):
    """An API key's metadata. The server does not store the key itself."""

    id: Annotated[
        str, Field(description="A prefix of the key's SHA-256 hash.", examples=["0f3c5d7a9b1e2f40"])
    ]
    name: str
    role: KeyRole
    created_at: InstantText
    expires_at: InstantText | None
    databases: Annotated[list[str] | None, Field(description="Null means all.")] = None


class CreatedKey(Key):
    """A new API key. The key is shown only in this response."""

    key: Annotated[str, Field(description="Send it as `Authorization: Bearer <key>`.")]


class KeysAnswer(ResponseModel):
    keys: list[Key]


EXAMPLES: Final[dict[str, Any]] = {
    "a program that writes": {"value": {"name": "shop", "role": "writer"}}
}


def document_access(document: dict[str, Any], roles: Mapping[tuple[str, str], str | None]) -> None:
    """Add the security scheme to an OpenAPI document, and the role that each route requires."""
    document["components"]["securitySchemes"] = {
        "ApiKey": {"type": "http", "scheme": "bearer"},
        "Password": {"type": "http", "scheme": "basic"},
    }
    document["security"] = [{"ApiKey": []}, {"Password": []}, {}]  # the last is for an open cluster
    refusals = problems("unauthorized", "forbidden", "password_change_required", "rate_limited")
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            role = roles[method.upper(), path]
            if role is None:
                operation["security"] = []
                continue
            operation["x-kotoba-role"] = role
            for status, response in refusals.items():
                operation["responses"].setdefault(str(status), response)
