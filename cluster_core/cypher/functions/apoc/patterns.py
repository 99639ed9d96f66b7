"""``apoc.text`` functions that search with a regular expression, by the rules of Java."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from typing import Final

from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.functions.apoc.declaration import apoc
from cluster_core.cypher.functions.signatures import Meter
from cluster_core.cypher.regex.matching import REFUSAL_WORK
from cluster_core.cypher.regex.search import Found, Searcher, searcher_of
from cluster_core.cypher.sizes import ITEM_BYTES, bounded, require_room

__all__ = ["TABLE"]

_REPLACEMENT: Final = re.compile(r"\\(.)|\$\{(\w+)\}|\$([0-9]{1,9})|([^\\$]+)|.", re.DOTALL)


def _searcher(meter: Meter, pattern: str, asker: object) -> Searcher:
    """Compiling is charged when a function gets another pattern than last time."""
    try:
        searcher = searcher_of(pattern)
    except CypherError:
        meter.charge(REFUSAL_WORK)
        raise
    if meter.patterns.get(asker) != pattern:
        meter.charge(searcher.work)
        meter.patterns[asker] = pattern
    return searcher


def _template(replacement: str, searcher: Searcher) -> Iterator[str | int]:
    """Yield the literal parts of a replacement, and the numbers of the groups that it names."""
    for part in _REPLACEMENT.finditer(replacement):
        escaped, name, digits, literal = part.groups()
        if escaped or literal:
            yield escaped or literal
        elif name in searcher.names:
            yield searcher.names[name]
        elif digits and int(digits[0]) <= searcher.groups:
            length = max(n for n in range(1, 10) if int(digits[:n]) <= searcher.groups)
            yield from (int(digits[:length]), digits[length:])
        else:
            raise argument_error(f"`{part[0][:50]}` in the replacement names no group: escape it")


def _replace(meter: Meter, text: str, pattern: str, replacement: str) -> str:
    searcher = _searcher(meter, pattern, _replace)
    meter.charge(len(replacement))
    template: list[str | int] | None = None
    parts, position, size = [], 0, len(text)
    for found in searcher.find_all(text, meter.charge, meter.matcher):
        template = template or list(_template(replacement, searcher))
        meter.charge(len(template) // 4)
        parts.append(text[position : found.start])
        size -= found.end - found.start
        for it in template:
            parts.append(part := it if isinstance(it, str) else found.groups[it] or "")
            require_room(size := size + len(part))
        position = found.end
    return bounded("".join([*parts, text[position:]]))


def _split(meter: Meter, text: str, pattern: str, limit: int = 0) -> list[str]:
    """With a ``limit`` of 0, trailing empty strings are dropped."""
    parts: list[str] = []
    position = 0
    for found in _searcher(meter, pattern, _split).find_all(text, meter.charge, meter.matcher):
        if len(parts) + 1 == limit:
            break
        if found.end:
            parts.append(text[position : found.start])
            position = found.end
    parts.append(text[position:])
    while position and not limit and parts and not parts[-1]:
        parts.pop()
    return bounded(parts)


def _groups(meter: Meter, text: str | None, pattern: str | None) -> list[list[str | None]]:
    if text is None or pattern is None:
        return []
    matches: list[Found] = []
    size = 0
    for found in _searcher(meter, pattern, _groups).find_all(text, meter.charge, meter.matcher):
        require_room(size := size + sum(ITEM_BYTES + len(it or "") for it in found.groups))
        matches.append(found)
    return bounded([found.groups for found in matches])


_metered: Final = partial(apoc, is_metered=True)

TABLE: Final = (
    *(
        _metered(
            f"text.{name}(text STRING, regex STRING, replacement STRING) STRING",
            _replace,
            "Replaces each match of a regular expression.",
        )
        for name in ("replace", "regreplace")
    ),
    _metered(
        "text.split(text STRING, regex STRING, limit INTEGER?) LIST",
        _split,
        "Splits at each match of a regular expression.",
    ),
    _metered(
        "text.regexGroups(text STRING, regex STRING) LIST",
        _groups,
        "Returns each match of a regular expression with its groups.",
        takes_null=True,
    ),
)
