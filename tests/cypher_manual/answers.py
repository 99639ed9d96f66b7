"""Comparison of a result with the one that the manual prints.

The manual has no fixed notation: quotes and labels come and go, and floats are rounded. A cell is
therefore compared as its words and numbers. Their order counts, except in maps, graph elements and
lists whose order Cypher leaves open. Rows are compared as bags, since most sort keys have ties.
"""

import math
import re
from functools import partial
from typing import Any, Final

from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.statements import CypherResult
from cluster_core.cypher.values import Node, Path, Relationship
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.vectors import VectorValue
from tests.cypher_manual.pages import Example

__all__ = ["difference"]

_VARYING: Final = re.compile(
    r"\b(rand|randomUUID|timestamp|id|elementId)\(|\.(realtime|statement|transaction)\("
    r"|\b(local)?(date|time|datetime)\((\s*\{\s*timezone: '[^']*'\s*\}\s*)?\)"
    r"|\buuid\(\)|\b(EXPLAIN|PROFILE)\b|\bSHOW\b.*\b(FUNCTION|PROCEDURE|SETTING|TRANSACTION)",
    re.IGNORECASE,
)
"""Results that depend on the clock, on chance, or on the product."""
_INTERNAL_COLUMNS: Final = frozenset(("id", "lastRead", "readCount", "trackedSince"))
"""Columns of ``SHOW INDEXES`` and ``SHOW CONSTRAINTS`` that describe one server's history."""
_UNORDERED: Final = re.compile(r"(?i)\b(collect(_list)?|keys|labels)\s*[({]|\[\(|\.resume")
_NOTATION: Final = re.compile(r"Node\[\d+\]|(?<=\d\d:\d\d):00(\.0+)?(?![.\d])|(?<=:\d\d)\.0+(?!\d)")
"""Internal ids, and seconds that are zero."""
_TOKEN: Final = re.compile(r"-?\d+\.\d+(?:e[+-]?\d+)?|-?\w+")


def difference(example: Example, result: CypherResult) -> str | None:
    """Describe the first difference, if there is one."""
    if example.columns is None or "test-result-skip" in example.roles:
        return None
    if _VARYING.search(example.text) or not result.columns:
        return None
    if sorted(map(_tokens, example.columns)) != sorted(map(_tokens, result.columns)):
        return f"columns {result.columns}, not {example.columns}"
    ignored = _INTERNAL_COLUMNS if example.text.lstrip().startswith("SHOW") else ()
    ours = list(map(_tokens, result.columns))
    places = [
        (place, place if ours[place] == _tokens(name) else ours.index(_tokens(name)))
        for place, name in enumerate(example.columns)
        if name not in ignored
    ]
    rows = list(result.rows)
    if len(rows) != len(example.rows):
        return f"{len(rows)} rows, not {len(example.rows)}: {_text(rows[:4])}"
    agree = partial(_agree, in_order=not _UNORDERED.search(example.text))
    for printed in example.rows:
        for index, row in enumerate(rows):
            if len(printed) == len(row) and all(agree(printed[a], row[b]) for a, b in places):
                del rows[index]
                break
        else:
            return f"no row {printed} in {_text(rows[:4])}"
    return None


def _text(value: Any, *, labels: bool = True) -> str:
    text = partial(_text, labels=labels)
    if isinstance(value, Node | Relationship):
        names = value.record.labels if isinstance(value, Node) else [value.record.label]
        return f"({':'.join(names) if labels else ''} {text(dict(value.record.properties))})"
    if isinstance(value, Path):
        return text([*value.nodes, *value.relationships])
    if isinstance(value, Point):
        return f"point({text(value.to_map())})"
    if isinstance(value, VectorValue):
        return text_of(value)
    if isinstance(value, UuidValue):
        return value.text()
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {text(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(text, value)) + "]"
    return {"None": "null", "inf": "Infinity", "-inf": "-Infinity"}.get(str(value), str(value))


def _tokens(text: str) -> list[str]:
    return _TOKEN.findall(_NOTATION.sub("", text).replace("+00:00", "Z").lower())


def _agree(printed: str, value: Any, *, in_order: bool) -> bool:
    for ours in (_text(value), _text(value, labels=False)):
        pair = [_tokens(printed), _tokens(ours)]
        if "{" in ours or not in_order:
            pair = [sorted(it) for it in pair]
        if len(pair[0]) == len(pair[1]) and all(map(_same_token, *pair)):
            return True
    return False


def _same_token(printed: str, ours: str) -> bool:
    if "." in printed and "." in ours:
        return math.isclose(float(printed), float(ours), rel_tol=1e-9)
    return printed == ours
