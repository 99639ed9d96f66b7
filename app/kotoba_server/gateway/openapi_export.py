"""OpenAPI and AsyncAPI export to ``openapi/``.

Run it with ``python -m kotoba_server.gateway.openapi_export``.
"""

from pathlib import Path
from typing import Any, Final

import orjson

from kotoba_server.gateway.main import create_api
from kotoba_server.gateway.schemas.asyncapi import asyncapi_document

__all__ = ["ASYNCAPI_PATH", "PATH", "asyncapi_text", "openapi_text"]

FOLDER: Final = Path(__file__).parents[3] / "openapi"
PATH: Final = FOLDER / "openapi.json"
ASYNCAPI_PATH: Final = FOLDER / "asyncapi.json"


def openapi_text() -> bytes:
    """Return the content of ``openapi.json``."""
    return _text(create_api().openapi())


def asyncapi_text() -> bytes:
    """Return the content of ``asyncapi.json``."""
    return _text(asyncapi_document())


def _text(document: dict[str, Any]) -> bytes:
    return orjson.dumps(document, option=orjson.OPT_INDENT_2) + b"\n"


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    PATH.write_bytes(openapi_text())
    ASYNCAPI_PATH.write_bytes(asyncapi_text())
