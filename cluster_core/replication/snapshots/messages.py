"""Snapshot transfer protocol. Each message is a separate request.

::

    sender                                        receiver
      │ Begin    which snapshot, its configuration   │ admits it, or asks for a retry
      │ Chunk 0  a payload, and its checksum         │ durable before the response
      │ Chunk 1  …                                   │
      │ Finish   how many chunks, digest over all    │ verifies, installs; polled until done

Every response reports the receiver's position, so any request may be repeated after a lost response
or a restart of the receiver. The sender repeats Begin as a keepalive while it writes an SST file.
"""

from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.common.types import NodeId
from cluster_core.raft.messages import SnapshotOffer

__all__ = [
    "LAST_PART",
    "PART",
    "SNAPSHOT",
    "Begin",
    "Chunk",
    "Finish",
    "Header",
    "Position",
    "Request",
    "decode_pairs",
    "decode_position",
    "decode_request",
    "encode",
    "encode_pairs",
    "is_intact",
]

SNAPSHOT: Final = "snapshot"
"""The RPC method name."""

PART: Final = b"\1"
LAST_PART: Final = b"\2"
"""The first byte of a payload that is a part of an SST file. Encoded pairs begin with neither."""

Pairs = list[bytes]
"""Alternating keys and values."""


class Header(msgspec.Struct, array_like=True, frozen=True):
    """The header of every request.

    ``transfer`` identifies one attempt, with its frozen view. ``clock`` is a reading of the
    sender's clock, at or above every timestamp in the snapshot.
    """

    cluster_id: str
    sender: NodeId
    clock: int
    transfer: bytes
    offer: SnapshotOffer


class Begin(msgspec.Struct, array_like=True, frozen=True, tag=1):
    header: Header
    configuration: bytes


class Chunk(msgspec.Struct, array_like=True, frozen=True, tag=2):
    """One chunk. ``checksum`` is the SHA-256 of the payload ``pairs``.

    That is from :func:`encode_pairs`, or a part of an SST file.
    """

    header: Header
    number: int
    checksum: bytes
    pairs: bytes


class Finish(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """The end of a transfer. ``digest`` is the SHA-256 of all chunk checksums, in order."""

    header: Header
    chunks: int
    digest: bytes


Request = Begin | Chunk | Finish


class Position(msgspec.Struct, array_like=True, frozen=True):
    """The receiver's response. All chunks before ``next`` are durable.

    ``installed`` means that the replica durably has everything in the snapshot. ``sst_format``
    answers Begin, and names the files that the receiver can ingest.
    """

    next: int
    installed: bool = False
    sst_format: str = ""


encode = msgspec.msgpack.Encoder().encode
decode_request = msgspec.msgpack.Decoder(Request).decode
decode_position = msgspec.msgpack.Decoder(Position).decode
encode_pairs = encode
decode_pairs = msgspec.msgpack.Decoder(Pairs).decode


def is_intact(payload: bytes, checksum: bytes) -> bool:
    """True if the payload matches the sender's checksum."""
    return sha256(payload).digest() == checksum
