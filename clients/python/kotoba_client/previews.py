"""Previews of results: an HTML table for notebooks, and a short ``repr``.

A preview is bounded in rows, columns and cell size, and reads no more of a value than it shows.
The embedding API uses this module too, so it knows no result type: ``notation`` maps the caller's
nodes, edges and paths to :class:`Element` and :class:`Chain`, and returns other values unchanged.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from html import escape
from itertools import islice
from typing import Any, Final, NamedTuple

__all__ = ["ROWS_MAX", "Chain", "Element", "Preview"]

ROWS_MAX: Final = 25
_COLUMNS_MAX: Final = 30
_CELL_CHARACTERS_MAX: Final = 200
_REPR_CHARACTERS_MAX: Final = 300
_CELL_STYLE: Final = "text-align:left;vertical-align:top;white-space:pre-wrap"
_NO_MATH: Final = "tex2jax_ignore mathjax_ignore"
"""Classes that keep Jupyter from typesetting the text between two dollar signs."""


class Element(NamedTuple):
    """A node or an edge. ``outline`` surrounds its content: ``({})`` or ``[{}]``."""

    outline: str
    labels: Sequence[str]
    properties: Mapping[str, Any]


class Chain(NamedTuple):
    """A path: its first node, then each edge, whether it points forwards, and the next node."""

    start: Any
    hops: Iterable[tuple[Any, bool, Any]]


@dataclass(frozen=True, kw_only=True)
class Preview:
    columns: Sequence[str]
    rows: Sequence[Sequence[Any]]
    """At least the first :data:`ROWS_MAX` rows."""
    row_count: int
    notation: Callable[[Any], Any]
    truncated: bool = False
    counters: Mapping[str, int | None] = field(default_factory=dict)
    """The changes of a statement. Those that are zero are not shown."""

    def html(self) -> str:
        """Return the table and a summary. Every name and value is escaped."""
        lines = [f'<div class="{_NO_MATH}">']
        if self.columns:
            lines.append(f"<table><thead>{self._html_row('th', self.columns)}</thead><tbody>")
            lines += [self._html_row("td", row) for row in self.rows[:ROWS_MAX]]
            lines.append("</tbody></table>")
        return "\n".join([*lines, f"<p>{escape(self._summary(is_table=True))}</p></div>"])

    def line(self, name: str) -> str:
        """Return a ``repr`` such as ``<Table of 1 row, nodes_created=1: [{n: (:City)}]>``."""
        text = f"<{name} of {self._summary(is_table=False)}"
        if not self.columns:
            return f"{text}>"
        rows = [dict(zip(self.columns, row, strict=True)) for row in self.rows[:ROWS_MAX]]
        shown = self._pieces(rows) if rows else self._listed("columns ", self.columns, "")
        return f"{text}: {_shortened(shown, _REPR_CHARACTERS_MAX)}>"

    def _summary(self, *, is_table: bool) -> str:
        parts = [f"{self.row_count:,} row{'s' * (self.row_count != 1)}"]
        if is_table and self.row_count > ROWS_MAX:
            parts = [f"first {ROWS_MAX} of {parts[0]}"]
        if is_table and len(self.columns) > _COLUMNS_MAX:
            parts.append(f"first {_COLUMNS_MAX} of {len(self.columns):,} columns")
        if self.truncated:
            parts.append("truncated")
        return ", ".join(parts + [f"{name}={n}" for name, n in self.counters.items() if n])

    def _html_row(self, tag: str, values: Iterable[Any]) -> str:
        texts = (escape(self._cell(value)) for value in islice(values, _COLUMNS_MAX))
        cells = "".join(f'<{tag} style="{_CELL_STYLE}">{text}</{tag}>' for text in texts)
        return f"<tr>{cells}</tr>"

    def _cell(self, value: Any) -> str:
        pieces = [value[: _CELL_CHARACTERS_MAX + 1]] if type(value) is str else self._pieces(value)
        return _shortened(pieces, _CELL_CHARACTERS_MAX)

    def _pieces(self, value: Any) -> Iterator[str]:
        """Yield the text of a value in Cypher's notation. Each level of nesting yields first."""
        value = self.notation(value)
        if isinstance(value, Element):
            yield from self._element(value, "{}")
        elif isinstance(value, Chain):
            yield from self._pieces(value.start)
            for edge, is_forward, node in value.hops:
                yield from self._element(self.notation(edge), "-{}->" if is_forward else "<-{}-")
                yield from self._pieces(node)
        elif isinstance(value, Mapping):
            yield "{"
            for index, (key, item) in enumerate(value.items()):
                yield f"{', ' * (index > 0)}{key}: "
                yield from self._pieces(item)
            yield "}"
        elif isinstance(value, list | tuple):
            yield from self._listed("[", value, "]")
        elif isinstance(value, str):
            yield repr(value[:_REPR_CHARACTERS_MAX])
        elif isinstance(value, bytes):
            yield f"0x{value[:_REPR_CHARACTERS_MAX].hex()}"
        elif value is None or isinstance(value, bool):
            yield "null" if value is None else str(value).lower()
        else:
            yield str(value)

    def _listed(self, opening: str, values: Iterable[Any], closing: str) -> Iterator[str]:
        yield opening
        for index, value in enumerate(values):
            yield ", " * (index > 0)
            yield from self._pieces(value)
        yield closing

    def _element(self, element: Element, arrow: str) -> Iterator[str]:
        opening, closing = arrow.format(element.outline).split("{}")
        yield opening + "".join(f":{label}" for label in element.labels)
        if element.properties:
            yield " " * bool(element.labels)
            yield from self._pieces(element.properties)
        yield closing


def _shortened(pieces: Iterable[str], limit: int) -> str:
    """Join pieces up to ``limit`` characters, with escapes for control characters."""
    text = ""
    for piece in pieces:
        text += "".join(c if c >= " " or c in "\n\t" else repr(c)[1:-1] for c in piece[: limit + 1])
        if len(text) > limit:
            return f"{text[: limit - 3]}..."
    return text
