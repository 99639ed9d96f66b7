"""UUID functions. The parser reads ``uuid()`` as ``uuid(randomUUID())``, so all here are pure."""

from struct import Struct
from typing import Final

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.values import Kind
from cluster_core.graph.model.uuids import UuidValue

__all__ = ["TABLE"]

_HALVES: Final = Struct(">qq")


def _uuid(*arguments: str | int) -> UuidValue:
    match arguments:
        case [str(text)]:
            try:
                return UuidValue.parse(text)
            except ValueError as error:
                raise argument_error(f"uuid(): {error}, not {text!r:.60}") from None
        case [int(), int()]:
            return UuidValue(_HALVES.pack(*arguments))
    raise type_error("uuid() takes a string, two integers, or nothing", "InvalidArgumentValue")


def _half(name: str, index: int) -> Function:
    return Function(
        name,
        (Kind.UUID,),
        Kind.INTEGER,
        body=lambda uuid: _HALVES.unpack(uuid.data)[index],
        argument_names=("uuid",),
    )


TABLE: Final = (
    Function(
        "uuid",
        (Kind.STRING | Kind.INTEGER, Kind.INTEGER),
        Kind.UUID,
        optional=2,
        body=_uuid,
        argument_names=("input", "leastSigBits"),
    ),
    _half("uuid.mostSignificantBits", 0),
    _half("uuid.leastSignificantBits", 1),
)
