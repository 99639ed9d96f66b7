"""String functions. A character is a Unicode code point."""

import re
from collections.abc import Callable
from typing import Final

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.functions.signatures import Function, FunctionContext
from cluster_core.cypher.semantics.normal_forms import normalized
from cluster_core.cypher.semantics.sizes import (
    ITEM_BYTES,
    bounded,
    character_bytes,
    require_room,
    text_bytes,
)
from cluster_core.cypher.values import Datum, Kind
from cluster_core.errors import TooLarge

__all__ = ["TABLE", "WHITE_SPACE", "random_uuid"]

FEW_MAX: Final = 64
"""Delimiters of ``split()`` or characters of ``trim()``. Each is compared with the whole text."""
WHITE_SPACE: Final = (
    " \t\n\v\f\r\x1c\x1d\x1e\x1f\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2008\u2009\u200a"
    "\u2028\u2029\u205f\u3000"
)
"""What ``trim()`` removes. As in Java, no-break spaces and U+0085 are not white space."""


def _natural(number: int) -> int:
    if number < 0:
        raise argument_error("a position, length or limit cannot be negative", "NumberOutOfRange")
    return number


def _few(items: Datum, what: str) -> Datum:
    if len(items) > FEW_MAX:
        raise TooLarge(f"at most {FEW_MAX} {what} can be given", limit=FEW_MAX)
    return items


def _substring(text: str, begin: int, length: int | None = None) -> str:
    """The empty string takes negative numbers too, as in ``left(s, size(s) - 1)``."""
    return text and text[_natural(begin) : None if length is None else begin + _natural(length)]


def _right(text: str, length: int) -> str:
    return text[max(len(text) - _natural(length), 0) :]


def _replace(text: str, old: str, new: str, limit: int | None = None) -> str:
    count = text.count(old) if limit is None else min(text.count(old), _natural(limit))
    width = max(character_bytes(text), character_bytes(new) if count else 1)
    require_room((len(text) + count * (len(new) - len(old))) * width)
    return text.replace(old, new, count)


def _split(text: str, by: str | list[Datum]) -> list[str] | None:
    if not text:
        return [""]
    if isinstance(by, list):
        return _split_by_any(text, _few(by, "delimiters"))
    require_room(text_bytes(text) + text.count(by) * ITEM_BYTES)
    return text.split(by) if by else list(text)


def _split_by_any(text: str, delimiters: list[Datum]) -> list[str] | None:
    if None in delimiters:
        return None
    if not all(type(each) is str and len(each) <= FEW_MAX for each in delimiters):
        message = f"delimiters in a list must be strings of at most {FEW_MAX} characters"
        raise type_error(message, "InvalidArgumentValue")
    require_room(len(text) * max(sum(map(len, delimiters)), ITEM_BYTES))  # bounds the work too
    pattern = "|".join(map(re.escape, filter(None, delimiters)))
    parts = re.split(pattern, text) if pattern else [text]
    return [piece for part in parts for piece in part or [""]] if "" in delimiters else parts


def _trimming(strip: Callable[[str, str], str]) -> Callable[..., str]:
    return lambda text, of=WHITE_SPACE: strip(text, _few(of, "characters"))


def random_uuid(context: FunctionContext) -> str:
    """Return a UUID of version 4. The class ``UUID`` takes four times as long."""
    digits = context.random.randbytes(16).hex()
    variant = "89ab"[int(digits[16], 16) % 4]
    return f"{digits[:8]}-{digits[8:12]}-4{digits[13:16]}-{variant}{digits[17:20]}-{digits[20:]}"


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
    Function("trim", (_S,), _S, body=_trimming(str.strip)),
    *(
        Function(
            name,
            (_S, _S),
            _S,
            optional=1,
            body=_trimming(strip),
            argument_names=("input", "trimCharacterString"),
        )
        for name, strip in (("btrim", str.strip), ("ltrim", str.lstrip), ("rtrim", str.rstrip))
    ),
    Function(
        "normalize",
        (_S, _S),
        _S,
        optional=1,
        body=normalized,
        argument_names=("input", "normalForm"),
    ),
    Function(
        "left",
        (_S, Kind.INTEGER),
        _S,
        body=lambda text, length: _substring(text, 0, length),
        argument_names=("original", "length"),
    ),
    Function("right", (_S, Kind.INTEGER), _S, body=_right, argument_names=("original", "length")),
    Function(
        "substring",
        (_S, Kind.INTEGER, Kind.INTEGER),
        _S,
        optional=1,
        body=_substring,
        argument_names=("original", "start", "length"),
    ),
    Function(
        "replace",
        (_S, _S, _S, Kind.INTEGER),
        _S,
        optional=1,
        body=_replace,
        argument_names=("original", "search", "replace", "limit"),
    ),
    Function(
        "split",
        (_S, _S | Kind.LIST),
        Kind.LIST,
        body=_split,
        argument_names=("original", "splitDelimiters"),
    ),
    Function("randomUUID", (), _S, body=random_uuid, needs_context=True, random=True),
)
