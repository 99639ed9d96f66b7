"""Integer ids: the values of ``id()`` and of ``node.id`` for Neo4j's drivers.

An integer id is derived from CIDs and never stored. It has 53 bits, so JavaScript represents it
exactly::

    first 47 bits of the entity id · last 6 bits of the id that selects its partition

The latter is the node's own id, or the id of a relationship's source. A lookup is therefore a short
range scan, in a single partition if the partition count divides 64. The value does not depend on
the partition count. Two elements can share an integer id; only the CID is unique.
"""

from collections.abc import Iterable
from math import gcd
from typing import Any, Final

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, Name
from cluster_core.cypher.errors import type_error
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.entities import Edge, Entity

__all__ = [
    "as_integer_id",
    "candidate_partitions",
    "entity_id_range",
    "integer_id",
    "integer_id_of",
    "integer_id_of_words",
    "refuse_numbers",
]

_BITS: Final = 53
_HOME_BITS: Final = 6
_HOMES: Final = 1 << _HOME_BITS
_DROPPED_BITS: Final = 8 * ID_BYTES - (_BITS - _HOME_BITS)


def integer_id(name: Name, home: Name) -> int:
    """The id of the entity ``name``. ``home`` is the node itself, or a relationship's source."""
    prefix = int.from_bytes(name[:ID_BYTES]) >> _DROPPED_BITS
    return prefix << _HOME_BITS | home[ID_BYTES - 1] % _HOMES


def integer_id_of_words(ids: Any, homes: Any) -> Any:
    """Like :func:`integer_id`, for arrays of entity ids as unsigned 64-bit words."""
    return ids >> _DROPPED_BITS << _HOME_BITS | homes % _HOMES


def integer_id_of(entity: Entity) -> int:
    return integer_id(entity.digest, entity.source if isinstance(entity, Edge) else entity.digest)


def as_integer_id(value: Datum) -> int | None:
    """The id that ``value`` equals, if any. JavaScript drivers send plain numbers as floats."""
    is_whole = type(value) is int or (type(value) is float and value.is_integer())
    return int(value) if is_whole and 0 <= value < 1 << _BITS else None


def entity_id_range(number: int) -> tuple[bytes, bytes]:
    """The entity ids that can have this integer id, as an exclusive lower and an inclusive upper
    bound. The lower bound is empty for the first range."""
    first = number >> _HOME_BITS << _DROPPED_BITS
    last = first + (1 << _DROPPED_BITS) - 1
    return (first - 1).to_bytes(ID_BYTES) if first else b"", last.to_bytes(ID_BYTES)


def candidate_partitions(number: int, partitions: Partitions) -> range:
    """The partitions that can hold an entity with this integer id."""
    step = gcd(partitions.count, _HOMES)
    return range(partitions.first + number % step, partitions.first + partitions.count, step)


def refuse_numbers(values: Iterable[Datum]) -> None:
    """Raise a type error if ``id()`` is the CID and is compared with numbers and with no string.
    Such a comparison could never match, which would silently hide a porting mistake."""
    has_number = False
    for value in values:
        if type(value) is str:
            return
        has_number = has_number or type(value) in (int, float)
    if has_number:
        raise type_error(
            "id() is the CID here, a string, and cannot be compared with a number: "
            "integer ids exist only over Bolt"
        )
