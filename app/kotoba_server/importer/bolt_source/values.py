"""Conversion of a source's property values to the JSON of an import."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple
from uuid import UUID

from neo4j.vector import Vector

from cluster_core.cypher.errors import CypherError
from cluster_core.graph.model.values import problem_of, value_to_json
from kotoba_server.bolt.framing import Violation
from kotoba_server.bolt.packstream import Structure
from kotoba_server.bolt.values import legacy_revive

__all__ = ["DECODERS", "Unstorable", "json_of"]


class Unstorable(NamedTuple):
    """Stands for a value that no property can hold."""

    why: str


def _decoded(tag: int, *fields: object) -> object:
    try:
        return legacy_revive(Structure(tag, fields))
    except (CypherError, Violation) as error:
        return Unstorable(str(error))


DECODERS: Final[dict[bytes, Callable[..., object]]] = {
    bytes([tag]): partial(_decoded, tag) for tag in b"DtTdIiFfEXY"
}
"""Decoders of temporal values and points, by the tag of their Bolt structure. The driver's own
types end at the years 1 and 9999, and round offsets to minutes.
"""


def json_of(value: Any) -> Any:
    """Return the JSON of a value that is not null, or :class:`Unstorable`."""
    if isinstance(value, Vector):
        value = value.to_native()
    elif type(value) is UUID:
        return str(value)
    elif type(value) is list and UUID in map(type, value):
        value = [str(item) if type(item) is UUID else item for item in value]
    for item in value if type(value) is list else (value,):
        if type(item) is Unstorable:
            return item
        if type(item) is dict:
            return Unstorable("a map cannot be stored")
    why = problem_of(value)
    return value_to_json(value) if why is None else Unstorable(why)
