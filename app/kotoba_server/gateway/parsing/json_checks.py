"""Checks on JSON text that the parsers do not make: too many values, and duplicate keys."""

import json
import re
from typing import Any, Final

import msgspec
from pydantic import BaseModel

from cluster_core.errors import TooLarge
from kotoba_server.gateway.problems import invalid

__all__ = ["keys_of", "refuse_repeated_keys", "refuse_very_many_values", "without_escapes"]

VALUES_MAX: Final = 34_000
"""JSON values in one request or operation, not counting the lists in an operation's properties. A
query has up to 10,000 literals, and a bytes literal counts as three values."""

CONTAINERS_MAX: Final = 64_000
"""JSON objects and arrays in one operation; each costs 30 times as much as a number. This is enough
to fill an entity with links (one object each) or with 32-byte hashes (two each)."""

_MANY: Final = re.compile(
    rb'(?:[^",\[{]*+(?:"[^"]*+"[^",\[{]*+){0,2}+[,\[{]){%d}+' % (VALUES_MAX + 1)
)
"""Matches too many commas and opening brackets outside strings, in text without escapes. Valid JSON
has at most two strings (key and value) between them; the parser rejects anything else.
"""
_MANY_CONTAINERS: Final = re.compile(
    rb'(?:[^"\[{]*+(?:"[^"]*+"[^"\[{]*+)*+[\[{]){%d}+' % (CONTAINERS_MAX + 1)
)


class _Properties(msgspec.Struct):
    """The fields of an operation that may hold long lists, unparsed."""

    properties: msgspec.Raw = msgspec.Raw()
    on_create: msgspec.Raw = msgspec.Raw()


_PROPERTIES: Final = msgspec.json.Decoder(_Properties)
_NAMES: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


def refuse_very_many_values(text: bytes) -> None:
    """Raise TooLarge if a request, or one operation of a batch, has too many JSON values.

    pydantic takes up to 10 µs a value, so an unbounded body could block the event loop for seconds.
    """
    if not _has_many_values(text):
        return
    if _has_many_values(_without_property_lists(text)):
        detail = f"An operation or query may have at most {VALUES_MAX} JSON values"
        raise TooLarge(
            f"{detail}. Split it, or send the data as Cypher parameters", limit=VALUES_MAX
        )
    if _MANY_CONTAINERS.match(without_escapes(text)):
        detail = f"An operation may have at most {CONTAINERS_MAX} JSON objects and arrays"
        raise TooLarge(detail, limit=CONTAINERS_MAX)


def _has_many_values(text: bytes) -> bool:
    if len(text) <= VALUES_MAX or sum(map(text.count, (b",", b"[", b"{"))) <= VALUES_MAX:
        return False
    return _MANY.match(without_escapes(text)) is not None


def _without_property_lists(text: bytes) -> bytes:
    """Return an operation's JSON without its property values, which the entity limits bound."""
    try:
        operation = _PROPERTIES.decode(text)
        for properties in filter(None, (operation.properties, operation.on_create)):
            names = len(_NAMES.decode(properties))
            text = text.replace(bytes(properties), b"," * names, 1)
    except ValueError, RecursionError:
        pass
    return text


def without_escapes(text: bytes) -> bytes:
    """Overwrite escaped quotes and backslashes, keeping all offsets."""
    return text.replace(b"\\\\", b"__").replace(b'\\"', b"__") if b"\\" in text else text


def refuse_repeated_keys(text: bytes, keys: int = 0, colons: int | None = None) -> None:
    """Raise InvalidRequest if an object in ``text``, which is valid JSON, has a duplicate key.

    The parsers silently keep the last one, so finding it takes a second parse. That is skipped if
    the number of ``keys`` that the caller's parser kept equals the number of ``colons``: by default
    all in ``text``, but a caller may leave out those that it knows to be in strings.
    """
    if keys != (text.count(b":") if colons is None else colons):
        json.loads(text, object_pairs_hook=_refuse_repeats, parse_float=len)  # floats are slow


def _refuse_repeats(pairs: list[tuple[str, Any]]) -> None:
    if len(dict(pairs)) == len(pairs):
        return
    seen: set[str] = set()
    for name, _ in pairs:
        if name in seen:
            raise invalid("body", f"the key {name!r} appears twice in one object")
        seen.add(name)


def keys_of(model: BaseModel) -> int:
    """Count the keys in the JSON of ``model``, assuming that no property value is an object."""
    count = len(model.__pydantic_fields_set__)
    properties = getattr(model, "properties", None)
    return count + len(properties) if properties else count
