"""Lists in brackets, as JSON, Python, numpy and PostgreSQL write them into one field."""

import ast
import re
from contextlib import suppress
from typing import Final

import orjson

__all__ = ["bracketed_items"]

_ITEM: Final = re.compile(
    r"""\s*+(?: (?P<quoted>"(?:[^"\\]|\\.)*+" | '(?:[^'\\]|\\[\\'nrtxuU])*+') (?:\s*+,|\s++|\Z)
      | (?P<bare>[^,"'\[\]{}][^,\[\]{}]*+) (?:,|\Z) )""",
    re.VERBOSE,
)


def bracketed_items(field: str, *, are_words: bool = False) -> list[str] | None:
    """Return the items, or None if ``field`` is no flat list in brackets or braces.

    With ``are_words`` no item contains a space, so spaces may separate them.

    >>> bracketed_items("['a, b', c]"), bracketed_items("[1. 2.5]", are_words=True)
    (['a, b', 'c'], ['1.', '2.5'])
    """
    text = field.strip()
    if text[:1] + text[-1:] not in ("[]", "{}"):
        return None
    inner = text[1:-1].strip()
    if are_words and '"' not in inner and "'" not in inner:
        return inner.split("," if "," in inner else None)
    items, position = [], 0
    while position < len(inner):
        if (found := _ITEM.match(inner, position)) is None:
            return None
        item = _unquoted(found["quoted"]) if found["quoted"] else found["bare"].rstrip()
        if item is None:
            return None
        items.append(item)
        position = found.end()
    return items


def _unquoted(literal: str) -> str | None:
    with suppress(ValueError):
        return str(orjson.loads(literal))
    with suppress(ValueError, SyntaxError):
        return str(ast.literal_eval(literal)).encode().decode()  # Refuses lone surrogates.
    return None
