"""The OpenAPI document, for the tests that only read it."""

from functools import cache
from typing import Any

from kotoba_server.gateway.main import create_api

__all__ = ["openapi_document"]


@cache
def openapi_document() -> dict[str, Any]:
    """Generate the document once, which takes half a second. Callers must not change it."""
    return create_api().openapi()
