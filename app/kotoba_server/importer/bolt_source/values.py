"""Conversion of a source's property values to the JSON of an import."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple
from uuid import UUID

from cluster_core.cypher.errors import CypherError
from cluster_core.graph.model.uuids import UuidValue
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
    bytes([tag]): partial(_decoded, tag) for tag in b"DtTdIiFfEXYV"
}
"""Decoders of temporal values, points and vectors, by the tag of their Bolt structure. The driver's
own temporal types end at the years 1 and 9999, and round offsets to minutes.
"""


def json_of(value: Any) -> Any:
    """Return the JSON of a value that is not null, or :class:`Unstorable`."""
    if type(value) is UUID:
        value = UuidValue(value.bytes)
    elif type(value) is list and UUID in map(type, value):
        value = [UuidValue(item.bytes) if type(item) is UUID else item for item in value]
    for item in value if type(value) is list else (value,):
        if type(item) is Unstorable:
            return item
        if type(item) is dict:
            return Unstorable("a map cannot be stored")
    why = problem_of(value)
    return value_to_json(value) if why is None else Unstorable(why)
