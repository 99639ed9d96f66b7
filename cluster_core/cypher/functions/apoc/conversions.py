"""``apoc.convert``, and the APOC functions that inspect any value."""

import math
from functools import partial
from types import NoneType
from typing import Final

import msgspec

from cluster_core.common.reports.deployment import COMPATIBLE_VERSION
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.collections import distinct
from cluster_core.cypher.functions.apoc.declaration import apoc, entries_of, items_of, reading_all
from cluster_core.cypher.functions.apoc.json_parser import parse_json
from cluster_core.cypher.functions.elements import id_of
from cluster_core.cypher.functions.signatures import FunctionContext, Meter
from cluster_core.cypher.functions.strings import random_uuid
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, bounded, require_room, weight
from cluster_core.cypher.values import Datum, Element, Kind, Node, Path, Relationship, kind_of
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import Temporal
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["TABLE", "JsonWriter", "kind_name", "to_list", "type_name"]

_TYPE_NAMES: Final = {"DATETIME": "DATE_TIME", "LOCAL_DATETIME": "LOCAL_DATE_TIME"}
_AS_IS: Final = frozenset((NoneType, bool, int, str))
_FORMATTED_BYTES: Final = 16 * ITEM_BYTES
"""Counted for each value that JSON has no type for. It also bounds the time, at 5 µs for each."""


def type_name(value: Datum) -> str:
    """Return APOC's name for the type of a value, without the type of a list's items."""
    return kind_name(kind_of(value))


def kind_name(kind: Kind) -> str:
    name = "NULL" if kind is Kind.ANY else str(kind.name)
    return _TYPE_NAMES.get(name, name)


def _cypher_type(value: Datum) -> str:
    if type(value) is not list:
        return type_name(value)
    names = set(map(type_name, value))
    return f"LIST OF {names.pop() if len(names) == 1 else 'ANY'}"


def _point_entries(point: Point) -> dict[str, Datum]:
    """Return APOC's JSON object for a point. In two dimensions, the third coordinate is null."""
    x, y, z = (*point.coordinates, None)[:3]
    if point.system.is_geographic:
        return {"crs": point.system.name, "latitude": y, "longitude": x, "height": z}
    return {"crs": point.system.name, "x": x, "y": y, "z": z}


def _are_json(items: list[Datum]) -> bool:
    kinds = set(map(type, items))
    return kinds <= _AS_IS or (kinds == {float} and all(map(math.isfinite, items)))


class JsonWriter:
    """Converts values to JSON's types. An element adds its properties, so sizes are counted."""

    def __init__(self, context: FunctionContext) -> None:
        self._context = context
        self._size = 0

    def text(self, value: Datum) -> str:
        try:
            return bounded(msgspec.json.encode(self._plain(value)).decode())
        except UnicodeEncodeError:
            raise argument_error("a string with a lone surrogate cannot be JSON") from None

    def _plain(self, value: Datum) -> Datum:
        kind = type(value)
        if kind in _AS_IS or (kind is float and math.isfinite(value)):
            return value
        if kind is list:
            return value if _are_json(value) else list(map(self._plain, value))
        if kind is dict:
            return {key: it if type(it) in _AS_IS else self._plain(it) for key, it in value.items()}
        if kind is Path:
            return self._plain(to_list(value))
        if kind is bytes or kind is VectorValue:
            self._size += ITEM_BYTES * len(value)
            require_room(self._size)
            return to_list(value)
        if isinstance(value, Element):
            return self._element(value)
        self._size += _FORMATTED_BYTES
        require_room(self._size)
        if kind is Point:
            return _point_entries(value)
        return str(value) if isinstance(value, Temporal) else text_of(value)

    def _element(self, element: Element) -> Datum:
        shown: dict[str, Datum] = {"id": str(id_of(self._context, element))}
        if isinstance(element, Relationship):
            ends = {"start": self._element(element.source), "end": self._element(element.target)}
            shown |= {"type": "relationship", "label": element.type, **ends}
        elif isinstance(element, Node):
            shown["type"] = "node"
            if labels := element.current_labels():
                shown["labels"] = list(labels)
        self._size += _FORMATTED_BYTES + weight(properties := element.current_properties())
        require_room(self._size)
        return shown | {"properties": self._plain(properties)} if properties else shown


def _from_json(wanted: type, meter: Meter, text: str, path: Datum = "", _: Datum = None) -> Datum:
    """The options of a path have no effect, because only the whole value can be selected."""
    if not text:
        return None
    if path not in (None, "", "$"):
        raise argument_error("JSON paths are not supported: index the result instead")
    value = parse_json(meter, text)
    if value is not None and type(value) is not wanted:
        raise argument_error(f"this JSON is not {'an array' if wanted is list else 'an object'}")
    return value


def _to_map(value: Datum) -> Datum:
    return entries_of(value) if isinstance(value, (dict, Element)) else None


def _properties(value: Datum, keys: Datum = None) -> Datum:
    entries = _to_map(value)
    if entries is None or keys is None:
        return entries
    return {key: entries[key] for key in items_of(keys, str, NoneType) if key in entries}


def to_list(value: Datum) -> list[Datum]:
    """A path lists its nodes and relationships in turn. Bytes are signed, as in Java."""
    if type(value) is Path:
        steps = zip(value.relationships, value.nodes[1:], strict=True)
        return [value.nodes[0], *(element for step in steps for element in step)]
    if type(value) is bytes:
        require_room(ITEM_BYTES * len(value))
        return list(memoryview(value).cast("b"))
    if type(value) is VectorValue:
        return value.to_list()
    return value if type(value) is list else [value]


_with_null: Final = partial(apoc, takes_null=True)

TABLE: Final = (
    apoc("version() STRING", lambda: COMPATIBLE_VERSION, "Returns the compatible APOC version."),
    apoc("create.uuid() STRING", random_uuid, "Returns a UUID.", needs_context=True, random=True),
    _with_null(
        "convert.toJson(value ANY) STRING",
        lambda context, value: reading_all(JsonWriter(context).text, value),
        "Formats a value as JSON.",
        needs_context=True,
    ),
    *(
        apoc(
            f"convert.fromJson{name.title()}(json STRING, path STRING|NULL?, "
            f"pathOptions LIST|NULL?) {name}",
            partial(_from_json, wanted),
            f"Parses JSON as a {name.lower()}.",
            is_metered=True,
        )
        for name, wanted in (("MAP", dict), ("LIST", list))
    ),
    apoc("convert.toMap(map ANY) MAP", _to_map, "Returns a map, or an element's properties."),
    apoc("convert.toList(list ANY) LIST", to_list, "Puts a value that is not a list in one."),
    apoc(
        "convert.toSet(list ANY) LIST",
        lambda value: distinct(to_list(value)),
        "Converts to a list without duplicates.",
    ),
    apoc(
        "any.property(object ANY, key STRING) ANY",
        lambda value, key: (_to_map(value) or {}).get(key),
        "Returns a property of a map, a node or a relationship.",
        is_constant_time=True,
    ),
    _with_null(
        "any.properties(object ANY, keys LIST?) MAP",
        _properties,
        "Returns the properties of a map, a node or a relationship.",
    ),
    _with_null("meta.cypher.type(value ANY) STRING", _cypher_type, "Names a value's type."),
    _with_null(
        "meta.cypher.isType(value ANY, type STRING) BOOLEAN",
        lambda value, name: _cypher_type(value) == (name or "").upper(),
        "Tests the type of a value.",
    ),
    _with_null(
        "meta.cypher.types(props ANY) MAP",
        lambda value: {key: _cypher_type(item) for key, item in (_to_map(value) or {}).items()},
        "Names the type of each entry.",
    ),
)
