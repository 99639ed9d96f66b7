"""The results of reading a file: a table of cells, JSON objects, or finished nodes and edges.

Every row has a *line*, which error messages cite and which increases through the file, and an
*end*: the approximate size of the content up to and including the row. Chunks are cut by ends, so
they must be the same in every attempt.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from kotoba_server.importer.model.rows import BadRow, Rows

__all__ = ["Batch", "Cells", "Content", "Document", "Documents", "Graph", "Table"]


class Batch(NamedTuple):
    """Finished rows, and the end of each.

    Without rows, it stands for a blank row or a comment. That counts toward the size of a chunk, so
    that chunks do not depend on which rows are skipped. Rows without ends do not count.
    """

    rows: Rows
    ends: Sequence[int]


class Cells(NamedTuple):
    """Consecutive rows of a table, by column. A cell is text, a property's JSON value, or None."""

    lines: Sequence[int]
    columns: Sequence[Sequence[Any]]
    ends: Sequence[int]


class Table(NamedTuple):
    """A header and its rows. An unreadable row is a :class:`Batch` with a :class:`BadRow`."""

    header: Sequence[str]
    batches: Iterator[Cells | Batch]
    is_text: bool = False
    """If true, every cell is text. Otherwise a column without a declared type keeps its values."""
    notes: Sequence[str] = ()
    """Detected settings, as phrases for the user, such as "sheet 'People'"."""
    delimiter: str = ""


class Document(NamedTuple):
    """A JSON value, or the :class:`BadRow` that explains why there is none."""

    line: int
    value: Any | BadRow
    end: int


class Documents(NamedTuple):
    """Exported entities, or flat objects whose keys are columns."""

    documents: Iterator[Document]
    notes: Sequence[str] = ()


class Graph(NamedTuple):
    """Nodes or edges, according to ``Source.kind``. The format applies ``Source.labels``."""

    batches: Iterator[Batch]
    notes: Sequence[str] = ()
    keys: Iterator[str] | None = None
    """The keys that can be mapped, if not just the properties. It consumes ``batches``."""


Content = Table | Documents | Graph
