"""Fragment protocol: the request for a piece of a distributed statement, and its answer.

A *fragment* is the start of a statement (``logical/fragments.py``). A *piece* is the share of its
rows whose *anchor*, the element that its first scan finds, lies in some partitions. A request has
the statement's text, not a plan, and the server that answers keeps no state. A piece may therefore
be asked for again anywhere, and counts when its whole answer has arrived.
"""

from typing import Annotated, Any, Final, Literal, NamedTuple, Protocol

import msgspec
from msgspec.msgpack import Ext

from cluster_core.common.types import NodeId, Partition
from cluster_core.cypher.errors import CypherError, ErrorType
from cluster_core.cypher.values import Datum, Node, Path, Relationship
from cluster_core.graph.model.values import decode_extension, encode_extension, message_decoder

__all__ = [
    "Answered",
    "Failure",
    "FragmentAnswer",
    "FragmentRequest",
    "FragmentServers",
    "Piece",
    "decode_batch",
    "decode_parameters",
    "encode_values",
]

_NODE, _RELATIONSHIP, _PATH = range(3)
"""Extension codes of msgpack, beside those of property values."""


class Piece(msgspec.Struct, array_like=True, frozen=True):
    """The anchors in ``partitions`` whose ids fall into one of ``buckets`` hash buckets."""

    partitions: tuple[Partition, ...]
    buckets: Annotated[int, msgspec.Meta(ge=1, lt=1 << 32)] = 1
    bucket: Annotated[int, msgspec.Meta(ge=0, lt=1 << 32)] = 0


class FragmentRequest(msgspec.Struct, array_like=True, frozen=True):
    text: str
    parameters: bytes
    anchor: int
    """The slot of the anchor. Servers of one release bind a text to the same slots."""
    piece: Piece
    now_ms: Annotated[int, msgspec.Meta(ge=0, lt=1 << 48)]
    integer_ids: bool
    cost: Annotated[float, msgspec.Meta(ge=0)]
    """The statement's cost without the column cache, which limits the wait for it."""
    bytes_max: int
    """The limit on the size of the answer's batches."""
    is_profiled: bool


class Failure(msgspec.Struct, array_like=True, frozen=True):
    """A CypherError, with the attributes that an RPC error would lose."""

    type: ErrorType
    reason: str
    message: str
    offset: int | None
    wording: str

    @classmethod
    def of(cls, error: CypherError) -> Failure:
        return cls(error.type, error.reason, error.detail, error.offset, error.wording)

    def error(self) -> CypherError:
        error = CypherError(self.type, self.reason, self.message, offset=self.offset)
        return error.worded(self.wording)


class FragmentAnswer(msgspec.Struct, array_like=True, frozen=True):
    outcome: Literal["rows", "too large", "declined"] | Failure
    """The coordinator runs a declined piece itself."""
    batches: list[bytes] = []
    """Each is an encoded list of its number of rows and its columns."""
    rows: int = 0
    scanned: int = 0
    plan: bytes = b""
    """For ``PROFILE``, the encoded steps that the server ran."""
    has_unstable_page: bool = False


class Answered(NamedTuple):
    server: NodeId
    piece: Piece
    answer: FragmentAnswer


class FragmentServers(Protocol):
    """The servers of a sharded database, as one statement sees them."""

    @property
    def partitions(self) -> tuple[Partition, ...]: ...

    def preferred(self) -> list[NodeId]:
        """Return the servers that would be asked first, for ``EXPLAIN``."""
        ...

    async def scatter(self, request: FragmentRequest) -> list[Answered]:
        """Have each partition of the request's piece answered once, at the statement's snapshot.

        The partitions that no server can answer are declined. The reads enter the read set.
        """
        ...


def _extension_of(value: Any) -> Ext:
    if type(value) is Node:
        return Ext(_NODE, value.id)
    if type(value) is Relationship:
        return Ext(_RELATIONSHIP, _encode([value.id, value.type, value.source, value.target]))
    if type(value) is Path:
        return Ext(_PATH, _encode([value.nodes, value.relationships]))
    return encode_extension(value)


def _value_of(code: int, data: memoryview) -> Datum:
    if code == _NODE:
        return Node(bytes(data))
    if code == _RELATIONSHIP:
        return Relationship(*_decode(data))
    return Path(*_decode(data)) if code == _PATH else decode_extension(code, data)


_encode: Final = msgspec.msgpack.Encoder(enc_hook=_extension_of).encode
_decode: Final = msgspec.msgpack.Decoder(ext_hook=_value_of).decode
decode_batch: Final = msgspec.msgpack.Decoder(
    tuple[int, list[list[Any]]], ext_hook=_value_of
).decode
"""Returns the number of rows and the columns. The elements in them are unloaded."""
decode_parameters: Final = message_decoder(dict[str, Any])


def encode_values(values: Datum) -> bytes | None:
    """Encode Cypher values, with stored elements as ids. Return None for a lone surrogate."""
    try:
        return _encode(values)
    except UnicodeEncodeError:
        return None
