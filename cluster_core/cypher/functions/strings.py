"""String functions. A character is a Unicode code point."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final
from uuid import UUID

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.functions.signatures import Function, FunctionContext
from cluster_core.cypher.normal_forms import normalized
from cluster_core.cypher.sizes import ITEM_BYTES, bounded, character_bytes, require_room, text_bytes
from cluster_core.cypher.values import Datum, Kind
from cluster_core.errors import TooLarge

__all__ = ["TABLE", "random_uuid"]

FEW_MAX: Final = 64
"""Delimiters of ``split()`` or characters of ``trim()``. Each is compared with the whole text."""


def _natural(number: int) -> int:
    if number < 0:
        raise argument_error("a position or a length cannot be negative", "NumberOutOfRange")
    return number


def _few(items: Datum, what: str) -> Datum:
    if len(items) > FEW_MAX:
        raise TooLarge(f"at most {FEW_MAX} {what} can be given", limit=FEW_MAX)
    return items


def _substring(text: str, begin: int, length: int | None = None) -> str:
    return text[_natural(begin) : None if length is None else begin + _natural(length)]


def _right(text: str, length: int) -> str:
    return text[max(len(text) - _natural(length), 0) :]


def _replace(text: str, old: str, new: str) -> str:
    count = text.count(old)
    width = max(character_bytes(text), character_bytes(new) if count else 1)
    require_room((len(text) + count * (len(new) - len(old))) * width)
    return text.replace(old, new)


def _split(text: str, by: str | list[Datum]) -> list[str]:
    if isinstance(by, list):
        return _split_by_any(text, _few(by, "delimiters"))
    require_room(text_bytes(text) + text.count(by) * ITEM_BYTES)
    return text.split(by) if by else list(text)


def _split_by_any(text: str, delimiters: list[Datum]) -> list[str]:
    if not all(type(each) is str and 0 < len(each) <= FEW_MAX for each in delimiters):
        message = f"delimiters in a list must be strings of 1 to {FEW_MAX} characters"
        raise type_error(message, "InvalidArgumentValue")
    require_room(len(text) * max(sum(map(len, delimiters)), ITEM_BYTES))  # bounds the work too
    return re.split("|".join(map(re.escape, delimiters)), text) if delimiters else [text]


def _trimming(strip: Callable[[str, str | None], str]) -> Callable[..., str]:
    return lambda text, of=None: strip(text, of and _few(of, "characters"))


def random_uuid(context: FunctionContext) -> str:
    return str(UUID(bytes=context.random.randbytes(16), version=4))


_S: Final = Kind.STRING

TABLE: Final = (
    *(
        Function(name, (_S,), _S, body=lambda it: bounded(it.lower()))
        for name in ("toLower", "lower")
    ),
    *(
        Function(name, (_S,), _S, body=lambda it: bounded(it.upper()))
        for name in ("toUpper", "upper")
    ),
    *(
        Function(name, (_S,), Kind.INTEGER, body=len)
        for name in ("char_length", "character_length")
    ),
    Function("trim", (_S,), _S, body=str.strip),
    Function("btrim", (_S, _S), _S, optional=1, body=_trimming(str.strip)),
    Function("ltrim", (_S, _S), _S, optional=1, body=_trimming(str.lstrip)),
    Function("rtrim", (_S, _S), _S, optional=1, body=_trimming(str.rstrip)),
    Function("normalize", (_S, _S), _S, optional=1, body=normalized),
    Function("left", (_S, Kind.INTEGER), _S, body=lambda text, length: text[: _natural(length)]),
    Function("right", (_S, Kind.INTEGER), _S, body=_right),
    Function("substring", (_S, Kind.INTEGER, Kind.INTEGER), _S, optional=1, body=_substring),
    Function("replace", (_S, _S, _S), _S, body=_replace),
    Function("split", (_S, _S | Kind.LIST), Kind.LIST, body=_split),
    Function("randomUUID", (), _S, body=random_uuid, needs_context=True, random=True),
)
