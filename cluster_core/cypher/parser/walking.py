"""Traversal of a whole syntax tree."""

from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from functools import cache

__all__ = ["walk_syntax"]


def walk_syntax(root: object) -> Iterator[object]:
    """Yield all parts of a syntax tree, including those of subqueries. A shared part comes once."""
    waiting, seen = [root], set[int]()
    while waiting:
        part = waiting.pop()
        kind: type = type(part)
        if isinstance(part, list | tuple):
            waiting += part
        elif (names := _fields_of(kind)) is not None and id(part) not in seen:
            seen.add(id(part))
            yield part
            waiting += [it for name in names if (it := getattr(part, name)) and type(it) is not str]


@cache
def _fields_of(kind: type) -> tuple[str, ...] | None:
    return tuple(it.name for it in fields(kind) if it.compare) if is_dataclass(kind) else None
