"""Conversion between Cypher's values and those that a plugin takes and returns."""

from collections.abc import Mapping
from typing import Any, Final, NoReturn, cast

from msgspec.msgpack import Decoder, Encoder, Ext

from cluster_core.cypher import values as cypher
from cluster_core.cypher.semantics.python_values import from_python
from cluster_core.cypher.values import Datum
from cluster_core.graph.model import spatial
from cluster_core.graph.model import values as stored
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.vectors import VectorValue
from kotoba_plugin import Link, Node, Path, Point, Relationship, Temporal, Uuid, Vector
from kotoba_server.plugins.protocol import NODE, PATH, RELATIONSHIP, Request

__all__ = ["decode_request", "encode", "to_cypher", "with_native_times"]


class _Properties(dict[str, Any]):
    """A read-only dictionary. Unlike a mapping proxy, it can be pickled and written as JSON."""

    __slots__ = ()

    def _refuse(self, *_arguments: object, **_named: object) -> NoReturn:
        raise TypeError("properties are read-only: change them with SET, or copy them with dict()")

    __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _refuse

    def __reduce__(self) -> tuple[type, tuple[dict[str, Any]]]:
        return dict, (dict(self),)  # A copy is plain, so a process pool need not import the engine.


def to_cypher(value: Any) -> Datum:
    """Convert a plugin's value. Raises TypeError or ValueError if Cypher has no such value."""
    return from_python(value, _from_element)


def _from_element(value: object) -> Datum:
    match value:
        case Node(element_id):
            return cypher.Node(element_id.encode())
        case Relationship(element_id, type_name, source, target):
            return cypher.Relationship(element_id.encode(), type_name, *to_cypher([source, target]))
        case Path(nodes, relationships):
            steps = zip(nodes, nodes[1:], relationships, strict=False)
            is_joined = all({near, far} == {step.source, step.target} for near, far, step in steps)
            if not is_joined or len(nodes) != len(relationships) + 1:
                raise ValueError("the relationships of a path must join its nodes")
            return cypher.Path(to_cypher(nodes), to_cypher(relationships))
        case Mapping():
            raise TypeError("the keys of a map must be strings")
    raise TypeError(f"Cypher has no value of the type {type(value).__name__}")


def with_native_times(value: object) -> object:
    """Convert temporal values to the types of ``datetime``, also in lists and maps."""
    if isinstance(value, list):
        return list(map(with_native_times, value))
    if isinstance(value, dict):
        return {key: with_native_times(item) for key, item in value.items()}
    return value.to_native() if isinstance(value, Temporal) else value


def _to_extension(value: Datum) -> Ext:
    if isinstance(value, cypher.Element):
        return Ext(NODE if isinstance(value, cypher.Node) else RELATIONSHIP, value.id)
    if isinstance(value, cypher.Path):
        return Ext(PATH, encode([value.nodes, value.relationships]))
    return stored.encode_extension(value)


def _from_extension(code: int, data: memoryview) -> object:
    if code == NODE:
        element_id, labels, properties = _decode(data)
        return Node(element_id, tuple(labels), _Properties(properties))
    if code == RELATIONSHIP:
        element_id, type_name, source, target, properties = _decode(data)
        return Relationship(element_id, type_name, source, target, _Properties(properties))
    if code == PATH:
        return Path(*map(tuple, _decode(data)))
    value: Datum = stored.decode_extension(code, data)
    if isinstance(value, spatial.Point):
        return Point(*value.coordinates, srid=value.srid)
    if isinstance(value, VectorValue):
        return Vector(value.to_list(), cast("Any", value.coordinate_type))
    if isinstance(value, UuidValue):
        return Uuid(str(value))
    return Link(str(value)) if isinstance(value, stored.Link) else Temporal(value.name, str(value))


encode: Final = Encoder(enc_hook=_to_extension).encode
_decode: Final = Decoder(ext_hook=_from_extension).decode
decode_request: Final = Decoder(Request, ext_hook=_from_extension).decode
