"""Edge ends that no node file defines: ``--create-missing-nodes``, and the check without it."""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from typing import Any, Final

from kotoba_server.importer.ledger import Ledger, Place
from kotoba_server.importer.ledger.names import is_cid
from kotoba_server.importer.model.columns import FLOAT_KEY, BadValue, Column, value_of
from kotoba_server.importer.model.notations import WHOLE_FLOAT, Notation
from kotoba_server.importer.model.rows import BadRow, ColumnBatch, EdgeRow, Key, NodeRow, Row, Rows
from kotoba_server.importer.model.sources import BadSource
from kotoba_server.importer.planning.derived import (
    Derived,
    FileNumbers,
    Input,
    chunks_of,
    file_of,
    first_rows,
    title_of,
)
from kotoba_server.importer.planning.id_columns import other_id_column

__all__ = ["PLAIN_INT", "MissingNodes", "missing_nodes", "refuse_floats_as_ids", "require_ends"]

PLAIN_INT: Final = "plain integer or text"
"""The type of numeric IDs without a precedent. Unlike a key, it keeps ``2.0`` apart from ``2``."""

_SCAN_ROWS: Final = 5_000
_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")


class MissingNodes(Derived):
    """A node for each new ID at one end of the edges: 0 is the start, 1 the end.

    Each end is an input of its own, so that a line yields at most one node. The first line with an
    ID claims it in the ledger, which keeps memory flat and lets every attempt decide alike.

    Edges find their ends by text, but ``2000`` and ``2,000`` may be one key. The first spelling of
    a key gets the node, and any other fails.
    """

    def __init__(self, edges: Input, end: int, labels: Sequence[str], ledger: Ledger) -> None:
        what = ("start nodes", "end nodes")[end]
        super().__init__(edges, edges, "nodes", what=what, tag=repr((what, list(labels))))
        self.end = end
        self._labels = list(labels)
        self._ledger = ledger
        self._nulls = {"\\N", *file_of(edges).options.nulls}
        self._notation = Notation(decimal=file_of(edges).options.decimal)
        self._has_earlier_spellings = False
        self.id_kind = PLAIN_INT if _has_numeric_ids(edges) else None
        """The type of the property ``id``: ``PLAIN_INT``, that of a key, or None for text."""

    def convert(self, rows: Rows, numbers: FileNumbers | None) -> list[Row]:
        firsts: dict[Key, int] = {}
        for key, line in self._ends(rows):
            if key[1] not in self._nulls:
                firsts.setdefault(key, line)
        file = None if numbers is None else numbers(self)
        if file is not None:
            held = self._ledger.names.claim_new(firsts, file)
            firsts = {key: line for key, line in firsts.items() if key in held}
        return [self._node(key, file, line) for key, line in firsts.items()]

    def labels(self) -> set[str]:
        """Return the labels of the nodes. "" stands for none."""
        return set(self._labels) or {
            space for (space, _), _ in self._ends([*first_rows(self.origin)])
        }

    def has_only_integers(self) -> bool:
        """Test the IDs of all rows."""
        with closing(chunks_of(self.origin, _SCAN_ROWS)) as chunks:
            for rows in (rows for chunk, _ in chunks for rows in chunk):
                names = {name for (_, name), _ in self._ends(rows)} - self._nulls
                if not all(map(_INTEGER.fullmatch, names)):
                    return False
        return True

    def _ends(self, rows: Rows) -> Iterator[tuple[Key, int]]:
        if isinstance(rows, ColumnBatch):
            ends = zip(rows.named[self.end].keys, rows.lines, strict=True)
            return (end for end in ends if not is_cid(end[0][1]))
        edges = (row for row in rows if isinstance(row, EdgeRow))
        pairs = (((edge.source, edge.target)[self.end], edge.line) for edge in edges)
        return (pair for pair in pairs if not is_cid(pair[0][1]))

    def _node(self, key: Key, file: int | None, line: int) -> NodeRow | BadRow:
        space, name = key
        try:
            value = self._id_of(name)
        except BadValue as error:
            return BadRow(line, str(error), key)
        if file is not None and (first := self._other_spelling(key, value, file, line)):
            why = f"{name[:80]!r} is another spelling of the ID in {first.seen_from(file)}"
            return BadRow(line, why, key)
        return NodeRow(line, key, self._labels or ([space] if space else []), {"id": value})

    def _other_spelling(self, key: Key, value: Any, file: int, line: int) -> Place | None:
        """Claim the value of a new name. Return the row that has it under another name, if any."""
        if self.id_kind == PLAIN_INT or isinstance(value, str):
            return None
        names, plain = self._ledger.names, _plain_name(key[0], value)
        if plain != key and names.digest(plain) is not None:
            return names.holder(plain)
        if not self._has_earlier_spellings:
            self._claim_earlier_spellings()
        return self._ledger.merges.first_of(repr(plain).encode(), file, line)

    def _claim_earlier_spellings(self) -> None:
        """Claim the values of the written nodes, except those that their plain name finds."""
        self._has_earlier_spellings = True
        for key, _ in self._ledger.names.written():
            with suppress(BadValue):
                if _INTEGER.fullmatch(key[1]) or isinstance(value := self._id_of(key[1]), str):
                    continue
                if (plain := _plain_name(key[0], value)) != key:
                    file, _name, line = self._ledger.names.holder(key)
                    self._ledger.merges.first_of(repr(plain).encode(), file, line)

    def _id_of(self, name: str) -> Any:
        if self.id_kind == PLAIN_INT:
            return int(name) if _INTEGER.fullmatch(name) else name
        return value_of(Column("id", "id", self.id_kind, notation=self._notation), name, "")


def _plain_name(space: str, value: float) -> Key:
    """Return the one name that stands for all spellings of a number or boolean."""
    return space, str(int(value) if type(value) is float and value.is_integer() else value)


def _has_numeric_ids(edges: Input) -> bool:
    """Follow ``--id-type``, or with ``--infer-types`` the first rows."""
    options = file_of(edges).options
    if options.id_type is not None or not options.infer_types:
        return options.id_type == "int"
    rows = (row for row in first_rows(edges) if isinstance(row, EdgeRow))
    return all(_INTEGER.fullmatch(name) for row in rows for _, name in (row.source, row.target))


def missing_nodes(
    inputs: Sequence[Input], labels: Sequence[str], ledger: Ledger
) -> list[MissingNodes]:
    """Return the inputs that create the ends of all edges."""
    edges = [one for one in inputs if one.kind == "edges"]
    return [MissingNodes(one, end, labels, ledger) for one in edges for end in (0, 1)]


def refuse_floats_as_ids(inputs: Sequence[Input]) -> None:
    """Raise BadSource for a column of ends such as ``1.0``, unless the keys are floats.

    It would create a second node beside each node ``1``.
    """
    for nodes in (one for one in inputs if isinstance(one, MissingNodes)):
        edges = nodes.origin
        if nodes.id_kind == FLOAT_KEY or file_of(edges).options.id_type == "string":
            continue
        rows = (row for row in first_rows(edges) if isinstance(row, EdgeRow))
        names = [(row.source, row.target)[nodes.end][1] for row in rows]
        if names and all(map(WHOLE_FLOAT.fullmatch, names)):
            raise BadSource(
                f"{title_of(edges)}: IDs such as {names[0]!r} look like integers that were saved "
                "as floats. Save them as integers, or add --id-type string to take them as written"
            )


def require_ends(inputs: Sequence[Input], is_known: Callable[[str], bool]) -> None:
    """Raise BadSource if the first edges of a file refer to an ID space without any node, or to
    a column of the nodes that is not their ID.

    ``is_known`` tells whether a space has nodes apart from ``inputs``.
    """
    nodes = [one for one in inputs if one.kind == "nodes"]
    unread = _spaces_in(nodes)
    spaces: set[str] = set()

    def has_nodes(space: str) -> bool:
        while space not in spaces and (more := next(unread, None)) is not None:
            spaces.add(more)
        return space in spaces

    compared: set[object] = set()
    """One file stands for all with the same type and ID spaces."""
    for one in inputs:
        edges = [row for row in first_rows(one) if isinstance(row, EdgeRow)]
        sides = [edge.source for edge in edges], [edge.target for edge in edges]
        for side, ends in enumerate(sides):
            wanted = sorted({space for space, _ in ends})
            if not ends or any(is_cid(name) for _, name in ends):
                continue
            if any(map(is_known, wanted)):
                continue
            group = (side, edges[0].label, *wanted)
            if group not in compared and (advice := other_id_column(nodes, ends)):
                raise BadSource(f"{title_of(one)}: {advice}")
            compared.add(group)
            if not any(map(has_nodes, wanted)):
                raise BadSource(f"{title_of(one)}: {_no_nodes(ends[0], spaces, bool(nodes))}")


def _spaces_in(nodes: Sequence[Input]) -> Iterator[str]:
    """Yield the ID spaces of the first rows, and only then those of all rows."""
    for one in nodes:
        yield from {row.key[0] for row in first_rows(one) if isinstance(row, NodeRow) and row.key}
    for one in nodes:
        for rows in (rows for chunk, _ in chunks_of(one, _SCAN_ROWS) for rows in chunk):
            if isinstance(rows, ColumnBatch):
                yield from (names.space for names in rows.named)
            else:
                yield from {row.key[0] for row in rows if isinstance(row, NodeRow) and row.key}


def _no_nodes(end: Key, spaces: set[str], has_files: bool) -> str:
    space, name = end
    create = "--create-missing-nodes to create a node for each ID"
    refers = f"its edges refer to nodes such as {name[:80]!r}"
    if not has_files:
        return (
            f"{refers}, but no nodes were given. Add --nodes FILE, the --state of the import that "
            f"loaded them, or {create}"
        )
    if not spaces:
        return f"{refers}, but no node file has an ID column. Add --map COLUMN=COLUMN:ID"
    known = ", ".join(f":ID({one})" if one else ":ID" for one in sorted(spaces))
    wanted = f"the ID space {space}" if space else "no ID space"
    return (
        f"{refers} in {wanted}, but the node files have {known}. Use the same space on both sides, "
        f"as in :ID(Person) and :START_ID(Person), or add {create}"
    )
