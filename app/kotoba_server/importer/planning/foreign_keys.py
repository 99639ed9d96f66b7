"""Foreign keys: ``--foreign-key`` turns a column of a node file into edges.

``Order.customerID-[PLACED_BY]->Customer`` reads the file of the Order nodes a second time, and
joins each to the Customer whose ID is in that column. ``<-[TYPE]-`` reverses the edge.
"""

import re
from collections.abc import Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Any, Final

from kotoba_server.importer.ledger import Ledger
from kotoba_server.importer.model.notations import NULL_MARKERS, WHOLE_FLOAT
from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow, Row, Rows
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.derived import Derived, FileNumbers, first_rows

__all__ = ["ForeignKey", "foreign_keys"]

_PATTERN: Final = re.compile(
    r"(?P<column>.+?)\s*(?P<left><?)-\[:?(?P<type>[^\[\]]+)\]-(?P<right>>?)\s*(?P<target>.*)"
)
_EXAMPLE: Final = "'Order.customerID-[PLACED_BY]->Customer'"
_NULLS: Final = frozenset(map(str.lower, NULL_MARKERS))


class ForeignKey(Derived):
    """The edges between the nodes of ``origin`` and the IDs of ``space`` in ``column``."""

    def __init__(
        self, origin: Source, column: str, type: str, space: str, ledger: Ledger, *, outgoing: bool
    ) -> None:
        columns = {**origin.columns, column: f"{column}:string"}
        read = replace(origin, columns=columns, inferred={}, empty_is_null=True)
        nodes = _first_nodes(read)
        if nodes and not any(column in node.properties for node in nodes):
            raise BadSource(f"{origin.path} has no column {column!r}")
        if nodes and not any(node.key for node in nodes):
            if not any(node.key for node in _first_nodes(origin)):
                raise BadSource(
                    f"the nodes of {origin.path} have no ID; name its column with --map COLUMN=:ID"
                )
            read = origin  # The foreign key is also the node's own ID.
        tag = repr(("foreign key", column, type, space, outgoing))
        super().__init__(origin, read, "edges", what=type, tag=tag)
        self._column = column
        self._space = space
        self._ledger = ledger
        self._outgoing = outgoing

    def convert(self, rows: Rows, numbers: FileNumbers | None) -> list[Row]:
        nodes = list(rows)
        failed: set[int] = set()
        if numbers is not None and nodes:
            failed = self._ledger.chunks.failed_lines(
                numbers(self.origin), nodes[0].line, nodes[-1].line
            )
        edges = (self._edge(node, has_failed=node.line in failed) for node in nodes)
        return [edge for edge in edges if edge is not None]

    def _edge(self, node: Row, *, has_failed: bool) -> Row | None:
        no_node = BadRow(node.line, f"no {self.what} edge, because the row's node failed")
        if not isinstance(node, NodeRow):
            return None if isinstance(node, BadRow) and node.is_layout else no_node
        is_own_id = self.read is self.origin and node.key is not None
        value = node.key[1] if is_own_id and node.key else node.properties.get(self._column)
        if isinstance(value, (list, dict, bool)):
            return BadRow(node.line, f"{self._column}: a foreign key is a string or a number")
        name = self._id_in(value)
        if name is None:
            return None
        if has_failed:
            return no_node
        if node.key is None:
            return BadRow(node.line, f"no {self.what} edge, because the row has no ID")
        other = (self._space, name)
        source, target = (node.key, other) if self._outgoing else (other, node.key)
        return EdgeRow(node.line, source, target, self.what, {})

    def _id_in(self, value: Any) -> str | None:
        """Return the ID, or None for null. A node's exact ID wins: NA may be Namibia."""
        if value is None:
            return None
        text = str(value)
        is_null, whole = text.strip().lower() in _NULLS, WHOLE_FLOAT.fullmatch(text)
        if not (is_null or whole) or self._ledger.names.is_claimed((self._space, text)):
            return text
        return whole[1] if whole else None


def foreign_keys(
    texts: Sequence[str], sources: Sequence[Source], ledger: Ledger
) -> list[ForeignKey]:
    """Parse the ``--foreign-key`` options. Raises BadSource."""
    nodes = [source for source in sources if source.kind == "nodes"]
    found: list[ForeignKey] = []
    for text in dict.fromkeys(texts):
        try:
            found += _parsed(text, nodes, ledger)
        except BadSource as error:
            raise BadSource(f"--foreign-key {text!r}: {error}") from None
    return found


def _parsed(text: str, nodes: Sequence[Source], ledger: Ledger) -> list[ForeignKey]:
    parts = _PATTERN.fullmatch(text.strip())
    if parts is None or bool(parts["left"]) == bool(parts["right"]):
        raise BadSource(f"expected a pattern in quotes, such as {_EXAMPLE}")
    origins, column = _owners(parts["column"], nodes)
    space = _space_of(parts["target"], nodes)
    return [
        ForeignKey(origin, column, parts["type"], space, ledger, outgoing=bool(parts["right"]))
        for origin in origins
    ]


def _owners(text: str, nodes: Sequence[Source]) -> tuple[list[Source], str]:
    """Split ``LABEL.COLUMN`` or ``FILE:COLUMN``, either part of which may contain the separator."""
    for cut in re.finditer(r"[.:]", text):
        if owners := _named(text[: cut.start()], nodes):
            return owners, text[cut.end() :]
    known = dict.fromkeys(name for one in nodes for name in one.labels or (one.path.name,))
    raise BadSource(
        f"{text!r} is not LABEL.COLUMN or FILE:COLUMN for any of --nodes "
        f"({', '.join(known) or 'none given'})"
    )


def _named(name: str, nodes: Sequence[Source]) -> list[Source]:
    return [
        one
        for one in nodes
        if name in (*one.labels, str(one.path)) or fnmatchcase(one.path.name, name)
    ]


def _space_of(target: str, nodes: Sequence[Source]) -> str:
    """Return the ID space of the files with this label or name; any other name is a space."""
    rows = (node for source in _named(target, nodes) for node in _first_nodes(source))
    spaces = {node.key[0] for node in rows if node.key}
    if len(spaces) > 1 and target not in spaces:
        raise BadSource(f"{target} has several ID spaces; name one of {sorted(spaces)} instead")
    return spaces.pop() if len(spaces) == 1 else target


def _first_nodes(source: Source) -> list[NodeRow]:
    return [row for row in first_rows(source) if isinstance(row, NodeRow)]
