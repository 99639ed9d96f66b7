"""The node-link form of JSON, as NetworkX, D3, Cytoscape, graphology and arrows.app write it."""

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Any, Final

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.graph_rows import GraphRows
from kotoba_server.importer.formats.json.elements import (
    FIRST_EDGES,
    OBJECT_KEY,
    end_names,
    keys_of_ends,
    name_of,
    parts_of,
    unwrapped,
)
from kotoba_server.importer.model.columns import parse_column
from kotoba_server.importer.model.content import Batch, Document, Graph
from kotoba_server.importer.model.role_names import RESERVED_ENDS, RESERVED_TYPES
from kotoba_server.importer.model.rows import BadRow, Row
from kotoba_server.importer.model.sources import References, Source

__all__ = ["node_link_graph"]

_DRAWING: Final = ("position", "style")
"""The objects that arrows.app writes beside ``properties``."""
_KEYS_SHOWN: Final = 12


def node_link_graph(
    source: Source, documents: Iterator[Document], references: References, notes: Sequence[str]
) -> Graph:
    """Read the nodes or the edges."""
    first = list(islice(documents, FIRST_EDGES))
    objects = [document.value for document in first if isinstance(document.value, dict)]
    elements, documents = _Elements(source, references, objects), chain(first, documents)
    id_key = references.id_key
    name = {None: "position", OBJECT_KEY: "their keys"}.get(id_key, repr(id_key))
    by = "" if id_key == "id" else f", with nodes named by {name}"
    notes = [f"node-link form{by}", *notes]
    if drawing := sorted({key for one in objects for key in _drawing_keys(source, one)}):
        notes.append(f"skipped the drawing's {' and '.join(drawing)}")
    return Graph(elements.batches(documents), notes, elements.keys(documents))


def _drawing_keys(source: Source, element: dict[str, Any]) -> list[str]:
    if not (isinstance(element.get("style"), dict) and isinstance(element.get("properties"), dict)):
        return []
    if unwrapped(element, ("metadata",)) is not element:  # Cytoscape's position is x and y.
        return []
    objects = (key for key in _DRAWING if isinstance(element.get(key), dict))
    return [key for key in objects if key not in source.columns and "/" not in element[key]]


class _Elements:
    """Converts the objects of one array, of which ``first`` are the first."""

    def __init__(self, source: Source, references: References, first: list[dict[str, Any]]) -> None:
        self._source = source
        self._ends, self._id_key = references
        self._rows = GraphRows(source, "node-link")
        self._first = first
        mapped = {key: parse_column(spec).role for key, spec in source.columns.items()}
        self._declared = {key for key, role in mapped.items() if role in ("start", "end")}
        if self._ends in RESERVED_ENDS:
            self._declared -= source.table_ends

    def batches(self, documents: Iterator[Document]) -> Iterator[Batch]:
        """Yield the rows. Raises Unreadable if none of the first edges names its ends."""
        is_edges = self._source.kind == "edges"
        if is_edges and self._first and self._ends is None:
            keys = [key[:40] for key in self._parts(self._first[0])[0] if key != OBJECT_KEY][
                :_KEYS_SHOWN
            ]
            raise Unreadable(
                f"its edges have no source and target among their keys ({', '.join(keys)}); add "
                "--map KEY=:START_ID and --map KEY=:END_ID"
            )
        for position, (line, value, end) in enumerate(documents):
            row: Row
            if not isinstance(value, dict):
                row = value if isinstance(value, BadRow) else BadRow(line, "not an object")
            elif is_edges:
                row = self._edge(line, *self._parts(value))
            else:
                row = self._node(line, position, *self._parts(value))
            yield Batch([row], [end])

    def keys(self, documents: Iterator[Document]) -> Iterator[str]:
        """Yield the keys on which ``--map`` has an effect."""
        for document in documents:
            if isinstance(document.value, dict):
                fields, inner = self._parts(document.value)
                if self._source.kind == "nodes":
                    self._pop_labels(fields)
                elif (ends := keys_of_ends(fields, self._ends)) and ends in RESERVED_ENDS:
                    for key in set(ends) - self._declared:
                        fields.pop(key, None)
                yield from (key for key in fields | inner if key != OBJECT_KEY)

    def _parts(self, element: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
        if drawing := _drawing_keys(self._source, element):
            element = {key: value for key, value in element.items() if key not in drawing}
        return parts_of(element, self._source.kept_wrappers)

    def _node(self, line: int, position: int, fields: dict[str, Any], inner: dict[str, Any]) -> Row:
        key = self._id_key
        if (name := position if key is None else fields.get(key, inner.get(key))) is None:
            return BadRow(line, f"the node has no {key}")
        if OBJECT_KEY in fields:
            fields.setdefault("id", fields.pop(OBJECT_KEY))
        labels = self._pop_labels(fields)
        if why := _conflict(fields, inner):
            return BadRow(line, why, ("", name_of(name)))
        return self._rows.node(line, name_of(name), labels, fields | inner)

    def _pop_labels(self, fields: dict[str, Any]) -> list[str]:
        labels = None if "labels" in self._source.kept_wrappers else fields.get("labels")
        if not isinstance(labels, list) or not all(isinstance(label, str) for label in labels):
            return []
        del fields["labels"]
        return labels

    def _edge(self, line: int, fields: dict[str, Any], inner: dict[str, Any]) -> Row:
        source, keys = self._source, keys_of_ends(fields, self._ends)
        if keys is None or not (ends := end_names(fields, keys)):
            return BadRow(line, "the edge needs a source and a target")
        for key in keys:
            if key not in self._declared:  # Its mapping says whether it is also a property.
                del fields[key]
        label = ""
        for name in RESERVED_TYPES if inner and not source.labels else ():
            if not label and isinstance(fields.get(name), str) and name not in source.columns:
                label = fields.pop(name)
        if why := _conflict(fields, inner):
            return BadRow(line, why)
        return self._rows.edge(line, ends[0], ends[1], label, fields | inner)


def _conflict(fields: dict[str, Any], inner: dict[str, Any]) -> str | None:
    """Say why the parts cannot be joined. An ``id`` beside the properties yields to theirs."""
    for name, value in inner.items():
        if name != "id" and fields.get(name) not in (None, value):
            return f"{name!r} has one value in properties, another beside"
    return None
