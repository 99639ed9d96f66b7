"""GraphML, with the conventions of NetworkX, Gephi, yEd, TinkerPop and APOC.

The file is first checked as a whole, so a truncated one is refused before anything is written.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, Final, NamedTuple

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream, unpacked
from kotoba_server.connection.json_input import BadJson, read_json
from kotoba_server.importer.formats.graph_rows import GraphRows
from kotoba_server.importer.formats.graphml_parser import KINDS, Element, Parser
from kotoba_server.importer.formats.typed_cells import for_column
from kotoba_server.importer.formats.xml_stream import local_name, new_parser, parsed_pieces
from kotoba_server.importer.model.columns import (
    BadColumn,
    BadValue,
    Column,
    parse_column,
    value_of,
)
from kotoba_server.importer.model.content import Batch, Graph
from kotoba_server.importer.model.rows import BadRow, Row
from kotoba_server.importer.model.sources import Source

__all__ = ["holds_both", "read"]

_TEXT: Final = Column("property")
_JSON: Final = Column("property", kind="json")


class _Survey(NamedTuple):
    kinds: set[str]
    notes: list[str]


class _Key(NamedTuple):
    name: str
    column: Column = _TEXT


def read(source: Source, raw: Stream) -> Graph:
    notes = _survey(source.path, source.stamp).notes if source.kind == "edges" else []
    return Graph(_batches(source, raw), notes)


def holds_both(source: Source, raw: Stream) -> bool:
    return bool(_survey(source.path, source.stamp).kinds - {source.kind})


@lru_cache(maxsize=64)
def _survey(path: Path, _stamp: object) -> _Survey:
    """Check the syntax of the whole file, and find out which kinds of rows it has."""
    survey, parser = _Survey(set(), []), new_parser()

    def root(name: str, _attributes: dict[str, str]) -> None:
        if local_name(name) != "graphml":
            raise Unreadable(f"this is XML with the root element <{name[:80]}>, not GraphML")
        parser.StartElementHandler = inner

    def inner(name: str, attributes: dict[str, str]) -> None:
        if attributes.get("edgedefault") == "undirected":
            survey.notes[:] = ["undirected edges lead from source to target"]
        if kind := KINDS.get(local_name(name)):
            survey.kinds.add(kind)
            if len(survey.kinds) == 2:
                parser.StartElementHandler = None

    parser.StartElementHandler = root
    with path.open("rb") as raw:
        for _ in parsed_pieces(parser, unpacked(raw, refuse_bombs=True)):
            pass
    return survey


def _batches(source: Source, raw: Stream) -> Iterator[Batch]:
    _survey(source.path, source.stamp)
    parser, rows = Parser(source.kind), GraphRows(source, "GraphML")
    keys = _Keys([], source.kind)
    for element in parser.elements(unpacked(raw, refuse_bombs=False)):
        if keys.count != len(parser.keys):
            if keys.count:
                raise Unreadable(f"line {parser.keys[-1].line}: a key is declared inside the graph")
            keys = _Keys(parser.keys, source.kind)
        try:
            build = _node if element.tag == "node" else _edge
            row = build(element, keys, rows)
        except BadValue as error:
            name = element.attributes.get("id") if element.tag == "node" else None
            row = BadRow(element.line, str(error), ("", name) if name else None)
        yield Batch([row], [element.end])


class _Keys:
    """The declared keys of nodes or of edges."""

    def __init__(self, declared: Sequence[Element], kind: str) -> None:
        self.count = len(declared)
        self._keys: dict[str, _Key] = {}
        self._defaults: dict[str, Any] = {}
        # Writers do not always declare a key for the right kind; one that is, takes precedence.
        for element in sorted(declared, key=lambda one: _applies(one, kind)):
            self._keys[element.attributes.get("id", "")] = key = _key(element)
            for default in element.children if _applies(element, kind) else ():
                try:
                    if not default.is_markup and default.text:
                        self._defaults[key.name] = _value(key, default.text)
                except BadValue as error:
                    raise Unreadable(f"line {default.line}: the default of {error}") from None
        self.is_from_database = any(
            key.name == "labelV" or name == key.name == "labels" for name, key in self._keys.items()
        )

    def properties(self, element: Element) -> dict[str, Any]:
        found: dict[str, Any] = {}
        drawn: dict[str, Any] = {}
        for data in element.children:
            name = data.attributes.get("key", "")
            key = self._keys.get(name) or _Key(name)
            if data.is_markup:
                if data.text.strip():
                    drawn.setdefault("label", data.text.strip())
                continue
            value = _value(key, data.text)
            if found.setdefault(key.name, value) != value:
                raise BadValue(f"{key.name}: has two values")
        return self._defaults | drawn | found


def _applies(key: Element, kind: str) -> bool:
    return key.attributes.get("for", "all") in ("all", kind.removesuffix("s"))


def _key(element: Element) -> _Key:
    attributes = element.attributes
    name = attributes.get("attr.name") or attributes.get("id", "")
    items = attributes.get("attr.list")
    declared = attributes.get("kotoba.type") or attributes.get("attr.type", "string")
    if declared == "json":
        return _Key(name, _JSON)
    with suppress(BadColumn):  # The values of an unknown type stay text.
        kind = f"{items}[]" if items else declared
        column = parse_column(f"value:{kind}")
        if column.kind == "uuid" and "kotoba.type" not in attributes:
            return _Key(name)  # as in Parquet: a UUID would not match a key that is stored as text
        if column.role == "property" and (column.is_list or column.kind != "string"):
            return _Key(name, column)
    return _Key(name)


def _value(key: _Key, text: str) -> Any:
    column = key.column
    if column is _TEXT:
        return text
    text = text.strip()
    try:
        if not text or (column.kind == "float" and text.lower() == "nan"):
            return None
        if column is _JSON:
            return read_json(text)
        if not column.is_list:
            return value_of(column, text, "")
        items = read_json(text)
        if not isinstance(items, list):
            raise BadValue(f"{text[:80]!r} is not a JSON list")
        return value_of(column, for_column(column, items), "")
    except (BadValue, BadJson) as error:
        raise BadValue(f"{key.name}: {error}") from None


def _node(element: Element, keys: _Keys, rows: GraphRows) -> Row:
    if not (name := element.attributes.get("id")):
        raise BadValue("the node has no id")
    properties = keys.properties(element)
    labels = element.attributes.get("labels", "").split(":")
    if str(properties.get("labels")).startswith(":"):
        labels += properties.pop("labels").split(":")
    labels += str(properties.pop("labelV", None) or "").split("::")
    is_from_database = keys.is_from_database or "labels" in element.attributes
    labels = list(filter(None, labels))
    return rows.node(element.line, name, labels, properties, stores_name=not is_from_database)


def _edge(element: Element, keys: _Keys, rows: GraphRows) -> Row:
    if element.tag == "hyperedge":
        raise BadValue("a hyperedge cannot be imported")
    start, end = element.attributes.get("source"), element.attributes.get("target")
    if not start or not end:
        raise BadValue("the edge needs a source and a target")
    properties = keys.properties(element)
    label = str(properties.pop("labelE", None) or element.attributes.get("label", ""))
    if "label" in element.attributes and properties.get("label") == label:  # APOC writes it twice.
        del properties["label"]
    return rows.edge(element.line, start, end, label, properties)
