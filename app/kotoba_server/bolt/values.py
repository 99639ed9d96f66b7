"""Conversion between Cypher values and Bolt structures.

An element id is the CID; the integer id is defined in :mod:`cluster_core.cypher.semantics.ids`.
Bolt has no link type, so a link is sent as the text of its CID.
"""

from array import array
from collections.abc import Callable, Sequence
from typing import Any, Final
from uuid import UUID

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.semantics.ids import integer_id, integer_id_of
from cluster_core.cypher.values import Datum, Node, Path, Relationship
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    LocalDateTime,
    LocalTime,
    Time,
    placed,
    zoned,
)
from cluster_core.graph.model.temporal.types import DAY_NS, SECOND_NS
from cluster_core.graph.model.temporal.zones import Zone, zone_from_text
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Link
from cluster_core.graph.model.vectors import COORDINATE_FORMATS, DIMENSION_MAX, VectorValue
from kotoba_server.bolt.framing import Version, Violation
from kotoba_server.bolt.packstream import Structure
from kotoba_server.gateway.neo4j.placeholders import Placeholders

__all__ = ["ValueCodec", "legacy_revive"]

_WITH_ELEMENT_IDS: Final = Version(5, 0)
_INTRODUCED: Final = {VectorValue: ("VECTOR", Version(6, 0)), UuidValue: ("UUID", Version(6, 1))}


class ValueCodec:
    """Converts the values of one connection, as its protocol version requires."""

    def __init__(self, version: Version) -> None:
        self._version = version
        unknown = (kind for kind, (_, since) in _INTRODUCED.items() if version < since)
        self.placeholders: Final = Placeholders(*unknown)
        self._structure_of: Callable[[Datum], object] = structure_of
        self._revive: Callable[[Structure], Datum] = revive

    def agree_on_patches(self, requested: Sequence[str]) -> list[str]:
        """Apply the patches of Bolt 4 that HELLO asks for, and return their names."""
        if self._version >= _WITH_ELEMENT_IDS:
            return []
        if "utc" in requested:
            self._structure_of = patched_structure_of
            return ["utc"]
        self._structure_of, self._revive = legacy_structure_of, legacy_revive
        return []

    def encode(self, value: Datum) -> object:
        """Convert a value of a result that PackStream cannot write as it is."""
        if type(value) in self.placeholders.unknown:
            return self.placeholders.replace(value)
        return self._structure_of(value)

    def decode(self, packed: Structure | UUID) -> Datum:
        """Convert a part of a request to a Cypher value. Raises CypherError or Violation."""
        value = UuidValue(packed.bytes) if isinstance(packed, UUID) else self._revive(packed)
        if type(value) in self.placeholders.unknown:
            name, since = _INTRODUCED[type(value)]
            raise Violation(f"A {name} needs Bolt {since}, but this connection has {self._version}")
        return value


def structure_of(value: Datum) -> object:
    """Convert a value that has no primitive PackStream type."""
    return _STRUCTURES[type(value)](value)


def _structure(tag: str, *fields: object) -> Structure:
    return Structure(ord(tag), fields)


def _node(node: Node) -> Structure:
    vertex = node.record
    assert vertex is not None
    digest = vertex.digest
    return _structure(
        "N", integer_id_of(vertex), vertex.labels, vertex.properties, cid_text(digest)
    )


def _relationship(relationship: Relationship) -> Structure:
    edge = relationship.record
    assert edge is not None
    names = (edge.digest, edge.source, edge.target)
    ids = map(integer_id, names, (edge.source, edge.source, edge.target))
    return _structure("R", *ids, edge.label, edge.properties, *map(cid_text, names))


def _without_ends(relationship: Relationship) -> Structure:
    edge = relationship.record
    assert edge is not None
    digest = edge.digest
    return _structure("r", integer_id_of(edge), edge.label, edge.properties, cid_text(digest))


def _path(path: Path) -> Structure:
    """Encode the distinct nodes and relationships, and the walk over them.

    Each step is a 1-based relationship index, negative if traversed backwards, then a node index.
    """
    nodes = {path.nodes[0]: 0}
    relationships: dict[Relationship, int] = {}
    walk: list[int] = []
    for relationship, node in zip(path.relationships, path.nodes[1:], strict=True):
        number = relationships.setdefault(relationship, len(relationships) + 1)
        walk.append(number if relationship.target == node else -number)
        walk.append(nodes.setdefault(node, len(nodes)))
    return _structure("P", list(nodes), [_without_ends(one) for one in relationships], walk)


def _datetime(value: DateTime) -> Structure:
    seconds, nanos = divmod(value.epoch_ns, SECOND_NS)
    return _structure("i" if value.zone else "I", seconds, nanos, value.zone or value.offset_s)


def _local_datetime(value: LocalDateTime) -> Structure:
    return _structure("d", *divmod(value.days * DAY_NS + value.nanos, SECOND_NS))


_COORDINATE_MARKERS: Final = {
    "INTEGER8": b"\xc8",
    "INTEGER16": b"\xc9",
    "INTEGER32": b"\xca",
    "INTEGER64": b"\xcb",
    "FLOAT32": b"\xc6",
    "FLOAT64": b"\xc1",
}
_VECTOR_BYTES_MAX: Final = 8 * DIMENSION_MAX
_COORDINATE_TYPES: Final = {marker: name for name, marker in _COORDINATE_MARKERS.items()}


def _swapped(coordinate_type: str, data: bytes) -> bytes:
    """Convert between Bolt's big-endian coordinates and stored ones. Raises ValueError."""
    coordinates = array(COORDINATE_FORMATS[coordinate_type])
    if len(data) % coordinates.itemsize:
        raise ValueError(f"{len(data)} bytes are no whole number of {coordinate_type} coordinates")
    coordinates.frombytes(data)
    coordinates.byteswap()
    return coordinates.tobytes()


def _vector(vector: VectorValue) -> Structure:
    name = vector.coordinate_type
    return _structure("V", _COORDINATE_MARKERS[name], _swapped(name, vector.data))


_STRUCTURES: Final[dict[type, Callable[[Any], object]]] = {
    Node: _node,
    Relationship: _relationship,
    Path: _path,
    Link: str,
    Date: lambda value: _structure("D", value.days),
    LocalTime: lambda value: _structure("t", value.nanos),
    Time: lambda value: _structure("T", value.nanos, value.offset_s),
    LocalDateTime: _local_datetime,
    DateTime: _datetime,
    Duration: lambda value: _structure("E", value.months, value.days, value.seconds, value.nanos),
    Point: lambda value: _structure("X" if len(value.coordinates) == 2 else "Y", *value.order()),
    VectorValue: _vector,
    UuidValue: lambda value: UUID(bytes=value.data),
}


def _local_of(seconds: int, nanos: int) -> LocalDateTime:
    return LocalDateTime(*divmod(seconds * SECOND_NS + nanos, DAY_NS))


def _zone_of(zone: Zone) -> Zone:
    """Convert a name such as ``GMT+08:00``, the default zone of many JVMs, to its offset."""
    return zone_from_text(zone) if isinstance(zone, str) else zone


def _in_zone(seconds: int, nanos: int, zone: Zone) -> DateTime:
    return zoned(seconds * SECOND_NS + nanos, _zone_of(zone))


def _vector_of(marker: bytes, data: bytes) -> VectorValue:
    if (name := _COORDINATE_TYPES.get(marker)) is None:
        raise ValueError(f"a vector has the unknown coordinate type {marker[:4].hex().upper()!r}")
    if len(data) > _VECTOR_BYTES_MAX:  # before it is copied
        raise ValueError(f"a vector must have at most {DIMENSION_MAX} coordinates")
    return VectorValue(name, _swapped(name, data))


_VALUES: Final[dict[str, tuple[Callable[..., Datum], tuple[type, ...]]]] = {
    "D": (Date, (int,)),
    "t": (LocalTime, (int,)),
    "T": (Time, (int, int)),
    "d": (_local_of, (int, int)),
    "I": (_in_zone, (int, int, int)),
    "i": (_in_zone, (int, int, str)),
    "E": (Duration, (int, int, int, int)),
    "X": (Point, (int, float, float)),
    "Y": (Point, (int, float, float, float)),
    "V": (_vector_of, (bytes, bytes)),
}


def revive(structure: Structure) -> Datum:
    """Convert a structure from a client to a Cypher value. Raises CypherError or Violation."""
    tag = chr(structure.tag)
    if tag in "NRrP":
        raise type_error("nodes, relationships and paths cannot be parameters; pass an element id")
    make, kinds = _VALUES.get(tag, (None, ()))
    if make is None or tuple(map(type, structure.fields)) != kinds:
        raise Violation(f"The structure {structure.tag:02X} is unknown or has invalid fields")
    try:
        return make(*structure.fields)
    except ValueError as error:
        raise argument_error(str(error)) from None


# Bolt 4: nodes and relationships have no element ids. A zoned datetime counts its seconds in
# local time, unless the client asked for the ``utc`` patch, which brings the structures of Bolt 5.


_FIELDS: Final = {ord("N"): 3, ord("R"): 5, ord("r"): 3}
"""The number of fields before the element ids."""
_PATH: Final = ord("P")
_WITH_OFFSET, _WITH_ZONE = ord("F"), ord("f")
_DATETIME_FIELDS: Final = {_WITH_OFFSET: (int, int, int), _WITH_ZONE: (int, int, str)}


def patched_structure_of(value: Datum) -> object:
    """Convert a value for a client that has the ``utc`` patch."""
    found = structure_of(value)
    if not isinstance(found, Structure):
        return found
    if found.tag == _PATH:
        nodes, relationships, walk = found.fields
        return Structure(_PATH, (nodes, list(map(_without_element_ids, relationships)), walk))
    return _without_element_ids(found)


def _without_element_ids(structure: Structure) -> Structure:
    return Structure(structure.tag, structure.fields[: _FIELDS.get(structure.tag)])


def legacy_structure_of(value: Datum) -> object:
    """Convert a value for a client without the ``utc`` patch."""
    if not isinstance(value, DateTime):
        return patched_structure_of(value)
    local = divmod(value.days * DAY_NS + value.nanos, SECOND_NS)
    tag = _WITH_ZONE if value.zone else _WITH_OFFSET
    return Structure(tag, (*local, value.zone or value.offset_s))


def legacy_revive(structure: Structure) -> Datum:
    """Convert a structure from a client without the ``utc`` patch.

    A local time that occurs twice in its zone means the earlier instant.
    """
    if tuple(map(type, structure.fields)) != _DATETIME_FIELDS.get(structure.tag):
        return revive(structure)
    seconds, nanos, zone = structure.fields
    days, nanos = divmod(seconds * SECOND_NS + nanos, DAY_NS)
    try:
        return placed(days, nanos, _zone_of(zone))
    except ValueError as error:
        raise argument_error(str(error)) from None
