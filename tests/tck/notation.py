"""Parser for the TCK's value notation, independent of the code under test.

Expected and actual values are converted to a canonical text, in which 1 differs from 1.0 and the
order of keys and labels is ignored.
"""

import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from cluster_core.cypher.values import Node, Path, Relationship
from cluster_core.graph.model.temporal import Temporal

__all__ = ["canonical", "read"]

_TOKEN: Final = re.compile(
    r"""\s*('(?:[^'\\]|\\.)*'|`[^`]*`|-?\d*\.?\d+(?:[eE][+-]?\d+)?|-?Inf\w*|\w+|\S)""", re.DOTALL
)
_WORDS: Final = {"null": None, "true": True, "false": False}
_ESCAPED: Final = {"n": "\n", "t": "\t", "r": "\r", "b": "\b", "f": "\f"}


class _Drawn(NamedTuple):
    """A node, a relationship or a path: ``form`` has a ``%s`` for each of ``parts``."""

    form: str
    parts: tuple[Any, ...]


def _node(labels: Any, properties: dict[str, Any]) -> _Drawn:
    return _Drawn("(%s %s)", (sorted(labels), properties))


def _relationship(type: str, properties: dict[str, Any]) -> _Drawn:
    return _Drawn("[:%s %s]", (type, properties))


def _path(parts: list[Any], forwards: list[bool]) -> _Drawn:
    steps = "".join("-%s->%s" if forward else "<-%s-%s" for forward in forwards)
    return _Drawn(f"<%s{steps}>", tuple(parts))


def read(text: str) -> Any:
    reader = _Reader(text)
    value = reader.value()
    assert not reader.tokens, f"more than a value: {text}"
    return value


class _Reader:
    def __init__(self, text: str) -> None:
        self.tokens: list[str] = _TOKEN.findall(text)[::-1]

    def value(self) -> Any:
        if self._took("("):
            return _node(*self._element(")"))
        if self._took("<"):
            return self._path()
        if self._took("{"):
            return dict(self._until("}", self._entry))
        if not self._took("["):
            return _scalar(self.tokens.pop())
        if self.tokens[-1] != ":":
            return self._until("]", self.value)
        (label,), properties = self._element("]")
        return _relationship(label, properties)

    def _took(self, token: str) -> bool:
        return self.tokens[-1] == token and bool(self.tokens.pop())

    def _until(self, end: str, item: Callable[[], Any]) -> list[Any]:
        items = []
        while not self._took(end):
            items.append(item())
            self._took(",")
        return items

    def _entry(self) -> tuple[str, Any]:
        key = self.tokens.pop().strip("`")
        assert self._took(":")
        return key, self.value()

    def _element(self, end: str) -> tuple[list[str], dict[str, Any]]:
        labels = []
        while self._took(":"):
            labels.append(self.tokens.pop().strip("`"))
        properties = self.value() if self.tokens[-1] == "{" else {}
        assert self._took(end)
        return labels, properties

    def _path(self) -> _Drawn:
        parts, forwards = [self.value()], []
        while not self._took(">"):
            forwards.append(not self._took("<"))
            assert self._took("-")
            parts.append(self.value())
            assert self._took("-")
            assert self._took(">") == forwards[-1]
            parts.append(self.value())
        return _path(parts, forwards)


def _scalar(token: str) -> Any:
    if token in _WORDS:
        return _WORDS[token]
    if token.startswith("'"):
        return re.sub(r"\\(.)", lambda match: _ESCAPED.get(match[1], match[1]), token[1:-1])
    return int(token) if token.lstrip("-").isdigit() else float(token)


def canonical(value: Any, *, sort_lists: bool = False) -> str:
    """Return the canonical text of a value from :func:`read` or from a query result."""
    value = _drawn(value)
    if isinstance(value, _Drawn):
        return value.form % tuple(canonical(part, sort_lists=sort_lists) for part in value.parts)
    if isinstance(value, list):
        items = [canonical(item, sort_lists=sort_lists) for item in value]
        return f"[{', '.join(sorted(items) if sort_lists else items)}]"
    if isinstance(value, dict):
        entries = (f"{key!r}: {canonical(value[key], sort_lists=sort_lists)}" for key in value)
        return f"{{{', '.join(sorted(entries))}}}"
    return repr(value + 0.0 if isinstance(value, float) else value)  # the TCK treats -0.0 as 0.0


def _drawn(value: Any) -> Any:
    """Convert graph elements using their records, which is what clients receive."""
    if isinstance(value, Node):
        assert value.record is not None
        return _node(value.record.labels, value.record.properties)
    if isinstance(value, Relationship):
        assert value.record is not None
        return _relationship(value.record.label, value.record.properties)
    if isinstance(value, Path):
        steps = list(zip(value.relationships, value.nodes[1:], strict=True))
        parts = [value.nodes[0], *(part for step in steps for part in step)]
        return _path(parts, [relationship.target == node for relationship, node in steps])
    return str(value) if isinstance(value, Temporal) else value
