"""Matrix Market files: each entry of a sparse matrix is an edge from its row to its column."""

import math
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats.graph_rows import GraphRows
from kotoba_server.importer.formats.text_files import TextLines, text_file
from kotoba_server.importer.model.content import Batch, Graph
from kotoba_server.importer.model.rows import BadRow, Row
from kotoba_server.importer.model.sources import Source

__all__ = ["read"]

_WEIGHTS: Final[dict[str, Callable[[str], float]]] = {
    "pattern": float,
    "real": float,
    "integer": int,
}


class _Matrix(NamedTuple):
    rows: int
    columns: int
    weight: Callable[[str], float]

    @property
    def column_offset(self) -> int:
        """A matrix that is not square is a bipartite graph, whose columns are other nodes."""
        return 0 if self.rows == self.columns else self.rows


def read(source: Source, raw: Stream) -> Graph:
    if source.kind != "edges":
        raise Unreadable(
            "Matrix Market holds edges; name it with --edges, and add --create-missing-nodes"
        )
    file = text_file(source)
    lines = file.lines(raw)
    match lines.take().lower().split():
        case [_, "matrix", "coordinate", field, symmetry] if field in _WEIGHTS:
            notes = ["Matrix Market"]
        case _:
            raise Unreadable(
                "Matrix Market is read only as coordinates with real, integer or no values"
            )
    try:
        rows, columns, entries = map(int, next(_fields(lines), []))
    except ValueError:
        raise Unreadable(f"line {lines.number} is not the size of a Matrix Market matrix") from None
    if file.line_count - lines.number < entries:
        raise Unreadable(f"the file ends too early: it announces {entries:,} entries")
    matrix = _Matrix(rows, columns, _WEIGHTS[field])
    if symmetry != "general":
        notes.append(f"{symmetry}, so each pair of nodes gets one edge")
    if matrix.column_offset:
        notes.append(f"not square, so the columns are the nodes from {rows + 1} on")
    builder = GraphRows(source, "Matrix Market")
    edges = (_edge(builder, matrix, lines.number, fields) for fields in _fields(lines))
    return Graph((Batch([edge], [lines.offset]) for edge in edges), notes)


def _fields(lines: TextLines) -> Iterator[list[str]]:
    while line := lines.take():
        if not line.isspace() and not line.startswith("%"):
            yield line.split()


def _edge(builder: GraphRows, matrix: _Matrix, line: int, fields: list[str]) -> Row:
    try:
        row, column = map(int, fields[:2])
        weights = list(map(matrix.weight, fields[2:]))
        is_valid = len(weights) < 2 and all(map(math.isfinite, weights))
    except ValueError, OverflowError:
        is_valid = False
    if not is_valid:
        return BadRow(line, "not a row, a column and a finite number")
    if not (0 < row <= matrix.rows and 0 < column <= matrix.columns):
        return BadRow(line, f"outside the matrix of {matrix.rows} by {matrix.columns}")
    properties = {"weight": weights[0]} if weights else {}
    return builder.edge(line, str(row), str(column + matrix.column_offset), "", properties)
