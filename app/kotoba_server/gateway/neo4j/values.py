"""Writers of Cypher values in the JSON formats of Neo4j's HTTP APIs, for ``write_nested``."""

from base64 import b64encode
from collections.abc import Iterator
from itertools import chain
from math import isfinite
from typing import Any, Final

from orjson import dumps

from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.semantics.ids import integer_id, integer_id_of
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.spatial import SYSTEMS, Point
from cluster_core.graph.model.temporal import DateTime, Temporal
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.vectors import VectorValue
from kotoba_server.gateway.neo4j.placeholders import Placeholders
from kotoba_server.gateway.rendering.nested_json import json_list, json_map

__all__ = [
    "TypedWriter",
    "items_of",
    "write_graph_element",
    "write_meta",
    "write_plain",
    "write_row",
]

_Items = Iterator[Datum] | None

_TYPE_NAMES: Final = {
    "NoneType": "Null",
    "bool": "Boolean",
    "int": "Integer",
    "str": "String",
    "Link": "String",
    "bytes": "Base64",
    "dict": "Map",
    "VectorValue": "Vector",
    "UuidValue": "UUID",
}
"""By the name of the Python class. Any other has that name, with a capital."""


def items_of(value: Datum) -> _Items:
    """Return the items of a list, a map or a path, and None for any other value."""
    if type(value) is Path:
        steps = chain.from_iterable(zip(value.relationships, value.nodes[1:], strict=True))
        return chain(value.nodes[:1], steps)
    return (
        iter(value)
        if type(value) is list
        else iter(value.values())
        if type(value) is dict
        else None
    )


def _container(value: Datum, out: bytearray) -> _Items:
    if type(value) is dict:
        return json_map(value, out)
    return None if (items := items_of(value)) is None else json_list(items, out)


def _followed(items: Iterator[Datum], out: bytearray, end: bytes) -> Iterator[Datum]:
    yield from items
    out += end


def _element(record: Vertex | Edge, head: dict[str, Any], key: str, out: bytearray) -> _Items:
    """Write the object ``head``, with the properties under ``key``."""
    out += dumps({**head, key: 0})[:-2]
    return _followed(json_map(record.properties, out), out, b"}")


def _record(element: Element) -> Vertex | Edge:
    assert element.record is not None
    return element.record


def _text(value: Datum) -> str:
    if type(value) is Point:
        coordinates = " ".join(map(text_of, value.coordinates))
        return f"SRID={value.srid};POINT {'Z ' * (len(value.coordinates) == 3)}({coordinates})"
    if type(value) is UuidValue:
        return str(value)
    return b64encode(value).decode() if type(value) is bytes else text_of(value)


def _is_json(value: Datum) -> bool:
    kind = type(value)
    return value is None or kind in (str, int, bool) or (kind is float and isfinite(value))


def _identity(record: Vertex | Edge, keys: tuple[str, ...]) -> dict[str, Any]:
    identifier, labels, start, end, kind = keys
    if isinstance(record, Vertex):
        return {identifier: cid_text(record.digest), labels: record.labels}
    ends = {start: cid_text(record.source), end: cid_text(record.target)}
    return {identifier: cid_text(record.digest), **ends, kind: record.label}


# The Query API.

_PLAIN_KEYS: Final = "elementId", "labels", "startNodeElementId", "endNodeElementId", "type"
_TYPED_KEYS: Final = (
    *("_element_id", "_labels", "_start_node_element_id", "_end_node_element_id", "_type"),
)


def write_plain(value: Datum, out: bytearray) -> _Items:
    if _is_json(value):
        out += dumps(value)
    elif isinstance(value, Node | Relationship):
        return _element(_record(value), _identity(_record(value), _PLAIN_KEYS), "properties", out)
    elif (items := _container(value, out)) is not None:
        return items
    elif type(value) is VectorValue:
        out += dumps(value.to_list())
    else:
        out += dumps(_text(value).partition("[")[0])  # a zone's name is left out
    return None


class TypedWriter:
    """Writes typed JSON of version 1.``minor``. Vectors came with 1.1, and UUIDs with 1.2."""

    def __init__(self, minor: int) -> None:
        self._minor = minor
        self.placeholders: Final = Placeholders(*(() if minor else (VectorValue, UuidValue)))

    def write(self, value: Datum, out: bytearray) -> _Items:
        if type(value) in self.placeholders.unknown:
            value = self.placeholders.replace(value)
        elif type(value) is UuidValue and self._minor < 2:
            out += dumps({"$type": "Unsupported", "_value": "A UUID needs typed JSON v1.2."})
            return None
        return _write_typed(value, out)


def _typed_content(value: Datum) -> object:
    if type(value) is VectorValue:
        name = value.coordinate_type.replace("INTEGER", "INT")
        return {"coordinatesType": name, "coordinates": list(map(text_of, value.to_list()))}
    return value if value is None or type(value) is bool else _text(value)


def _write_typed(value: Datum, out: bytearray) -> _Items:
    name = type(value).__name__
    name = _TYPE_NAMES.get(name) or name[0].upper() + name[1:]
    if type(value) is DateTime:
        name = "ZonedDateTime" if value.zone else "OffsetDateTime"
    out += b'{"$type":"%b","_value":' % name.encode()
    if isinstance(value, Node | Relationship):
        items = _element(_record(value), _identity(_record(value), _TYPED_KEYS), "_properties", out)
    else:
        items = _container(value, out)
    if items is not None:
        return _followed(items, out, b"}")
    out += dumps(_typed_content(value)) + b"}"
    return None


# The transactional API.


def write_row(value: Datum, out: bytearray) -> _Items:
    """An element is written as its properties."""
    if isinstance(value, Node | Relationship):
        return json_map({} if value.deleted else _record(value).properties, out)
    if type(value) is bytes:
        return json_list(memoryview(value).cast("b"), out)  # signed, as in Java
    if isinstance(value, Temporal):
        out += dumps(str(value))
    elif type(value) is Point:
        out += dumps({"type": "Point", "coordinates": value.coordinates, "crs": _crs(value.srid)})
    else:
        return write_plain(value, out)
    return None


def _crs(srid: int) -> dict[str, Any]:
    system = SYSTEMS[srid]
    authority = "epsg" if system.is_geographic else "sr-org"
    link = {
        "href": f"https://spatialreference.org/ref/{authority}/{srid}/ogcwkt/",
        "type": "ogcwkt",
    }
    return {"srid": srid, "name": system.name, "type": "link", "properties": link}


def write_meta(value: Datum, out: bytearray) -> _Items:
    """Write an entry and a comma for each value that is no list or map, at any depth."""
    if type(value) is Path:
        out += dumps(list(map(_meta, items_of(value) or ()))) + b","
    elif (items := items_of(value)) is not None:
        return items
    else:
        out += dumps(_meta(value)) + b","
    return None


def _meta(value: Datum) -> dict[str, Any] | None:
    if isinstance(value, Node | Relationship):
        record, kind = _record(value), type(value).__name__.lower()
        ids = {"id": integer_id_of(record), "elementId": cid_text(record.digest)}
        return {**ids, "type": kind, "deleted": value.deleted}
    if isinstance(value, Temporal | Point):
        return {"type": type(value).__name__.lower()}
    return None


def write_graph_element(value: Datum, out: bytearray) -> _Items:
    """Write an element of the ``graph`` format, in which the integer ids are strings."""
    if not isinstance(value, Node | Relationship):
        return write_row(value, out)
    record = _record(value)
    head = {"id": str(integer_id_of(record)), **_identity(record, _PLAIN_KEYS)}
    if value.deleted:
        out += dumps({"id": head["id"], "elementId": head["elementId"], "deleted": True})
        return None
    if isinstance(record, Edge):
        for key, end in ("startNode", record.source), ("endNode", record.target):
            head[key] = str(integer_id(end, end))
    return _element(record, head, "properties", out)
