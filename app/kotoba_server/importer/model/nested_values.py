"""Nested JSON values: objects, and lists of objects or lists. No property can hold one."""

from typing import Any

import orjson

__all__ = ["is_nested", "json_text"]


def is_nested(value: Any) -> bool:
    """An object with the key ``/`` is not nested: it is a typed value, such as a date."""
    if type(value) is list:
        kinds = set(map(type, value))
        return list in kinds or (dict in kinds and any(map(is_nested, value)))
    return type(value) is dict and "/" not in value


def json_text(value: Any) -> str:
    return orjson.dumps(value).decode()
