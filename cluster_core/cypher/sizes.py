"""How large a value may be.

Whatever is done with one value is done in one turn of the event loop, and a short statement can
double one sixty times. A list that holds another twice takes no memory for that, but takes twice as
long to compare or to send: so a value weighs what it would if nothing in it were shared.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain
from typing import Final, TypeVar

from cluster_core.cypher.values import Datum, Path
from cluster_core.errors import TooLarge

__all__ = ["DEPTH_MAX", "ITEM_BYTES", "VALUE_BYTES_MAX", "bounded", "require_room", "weight"]

ITEM_BYTES: Final = 32
"""What each item of a list or a map counts; a string also counts its characters."""
_INNER_BYTES: Final = 96
"""What a list or a map within another counts beside that: it takes as long as three items."""
VALUE_BYTES_MAX: Final = 32 << 20
"""As much as an answer: a list of a million numbers, and a few more."""
DEPTH_MAX: Final = 64
"""Lists and maps within each other: what walks them is recursive."""

_TEXTS: Final = frozenset((str, bytes))
_NESTING: Final = frozenset((list, dict, Path))

T = TypeVar("T")


def require_room(size_bytes: int) -> None:
    """Raise TooLarge unless a value may weigh so much. To be asked before it is made."""
    if size_bytes > VALUE_BYTES_MAX:
        raise TooLarge(
            f"a value may have {VALUE_BYTES_MAX // ITEM_BYTES} items or {VALUE_BYTES_MAX} "
            "characters: work on rows, not on one list or string",
            limit=VALUE_BYTES_MAX,
        )


def bounded(value: T) -> T:
    """``value``, unless it is too large or too deep."""
    weight(value)
    return value


def weight(value: Datum) -> int:
    """About the bytes of ``value``. Raises TooLarge as soon as they are too many, so it never takes
    longer than a look at the largest value."""
    kind = type(value)
    if kind not in _NESTING:
        return ITEM_BYTES + len(value) if kind in _TEXTS else ITEM_BYTES
    total, level = ITEM_BYTES, [value]
    for _ in range(DEPTH_MAX):
        total += ITEM_BYTES * sum(map(len, level))
        require_room(total)
        items = list(chain.from_iterable(map(_contents, level)))
        kinds = set(map(type, items))
        if not kinds.isdisjoint(_TEXTS):
            texts = items if kinds <= _TEXTS else (each for each in items if type(each) in _TEXTS)
            total += sum(map(len, texts))
            require_room(total)
        if kinds.isdisjoint(_NESTING):
            return total
        level = [each for each in items if type(each) in _NESTING]
        total += _INNER_BYTES * len(level)
    raise TooLarge(f"lists and maps may be nested {DEPTH_MAX} deep", limit=DEPTH_MAX)


def _contents(value: Datum) -> Iterable[Datum]:
    if type(value) is list:
        return value
    return chain(value, value.values()) if type(value) is dict else ()
