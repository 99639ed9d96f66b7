"""Strict JSON parsing of user input, so that no data is lost silently.

orjson reads an integer beyond 64 bits as a float, and keeps the last value of a duplicate key. The
HTTP API refuses both, so input that is parsed before it is sent must be refused here.
"""

import json
from typing import Any, Final

import orjson

from cluster_core.graph.model.values import INT_MAX, INT_MIN

__all__ = ["BadJson", "NotJson", "read_json"]

_INT_CHARACTERS_MAX: Final = len(str(INT_MIN))
_DEPTH_MAX: Final = 254
"""The nesting that orjson can encode."""


class BadJson(ValueError):
    """The text is not JSON, or cannot be represented without loss."""


class NotJson(BadJson):
    """The text has a syntax error."""


def read_json(text: str) -> Any:
    """Parse ``text``. Raises BadJson.

    The second parse only runs the checking hooks. It takes ten times as long as the first, 5 to 15
    µs for a short object, which is little beside the 100 µs or more of a write.
    """
    try:
        document = orjson.loads(text)
        _CHECKING.decode(text)
        if text.count("[") + text.count("{") > _DEPTH_MAX:
            orjson.dumps(document)  # Python's own limit differs between its versions
    except json.JSONDecodeError as error:
        raise NotJson(f"no JSON: {error}") from None
    except RecursionError, orjson.JSONEncodeError:
        raise BadJson("lists or objects are nested too deeply") from None
    return document


def _once_each(pairs: list[tuple[str, Any]]) -> None:
    names = [name for name, _ in pairs]
    if len(set(names)) != len(names):
        twice = next(name for name in names if names.count(name) > 1)
        raise BadJson(f"the key {twice[:80]!r} occurs twice in one object")


def _int64(text: str) -> None:
    if len(text) > _INT_CHARACTERS_MAX or not INT_MIN <= int(text) <= INT_MAX:
        raise BadJson(f"{text[:80]} is an int outside of 64 bits")


_CHECKING: Final = json.JSONDecoder(object_pairs_hook=_once_each, parse_int=_int64)
