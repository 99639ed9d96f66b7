"""CAR archives, version 1: blocks of IPLD one after another, each behind its CID.

    header    varint(length)  DAG-CBOR {"roots": [links], "version": 1}
    section   varint(length of CID and block)  CID  block          …until the end of the file

See https://ipld.io/specs/transport/car/carv1/.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from hashlib import sha256
from typing import BinaryIO, Final

from cluster_core.common.types import Digest
from cluster_core.graph.blocks import digest_of, encode_content, link_of
from cluster_core.graph.cid import PREFIX, cid_text

__all__ = ["BadBlock", "CarWriter", "archive", "archived_blocks"]


class BadBlock(Exception):
    """Bytes that are not what their CID says, or no archive of such."""


def archive(blocks: Sequence[tuple[Digest, bytes]], roots: Sequence[Digest] = ()) -> bytes:
    """An archive of blocks. Without ``roots`` they need not link each other: each is one."""
    parts = [_header(roots or [digest for digest, _ in blocks])]
    for digest, block in blocks:
        parts += (_section_head(len(block)), digest, block)
    return b"".join(parts)


def archived_blocks(content: bytes) -> Iterator[tuple[Digest, bytes]]:
    """The blocks of an archive as they lie there, not verified. Raises BadBlock."""
    size, at = _read_varint(content, 0)
    at += size
    length, prefix_bytes = len(content), len(PREFIX)
    while at < length:
        size = content[at]
        if size < 0x80:
            at += 1
        elif at + 1 < length and (high := content[at + 1]) < 0x80:  # a call would take as long
            size, at = size - 0x80 | high << 7, at + 2  # as all else here
        else:
            size, at = _read_varint(content, at)
        digest_at, block_at, end = at + prefix_bytes, at + _CID_BYTES, at + size
        if content[at:digest_at] != PREFIX or not block_at <= end <= length:
            raise BadBlock(_NOT_OURS)
        yield content[digest_at:block_at], content[block_at:end]
        at = end


class CarWriter:
    """Writes blocks to a stream that can seek, and in the end the one root.

    The root stands first but is known last; since a CID of ours has a fixed length, the header's
    place is kept free and filled in the end.
    """

    def __init__(self, stream: BinaryIO) -> None:
        self.blocks = 0
        self._stream = stream
        self._start = stream.tell()
        stream.write(_header([_NO_ROOT]))

    def add(self, digest: Digest, block: bytes) -> None:
        """A block that somebody else made. Raises BadBlock unless it is the one that ``digest``
        names."""
        if sha256(block).digest() != digest:
            raise BadBlock(f"the block of {cid_text(digest)} has another hash")
        self._stream.write(_section_head(len(block)) + digest + block)
        self.blocks += 1

    def add_content(self, content: object) -> Digest:
        """A block of our own; its digest."""
        block = encode_content(content)
        digest = digest_of(block)
        self.add(digest, block)
        return digest

    def finish(self, root: Digest) -> None:
        """Name the root. Nothing can be added any more."""
        end = self._stream.tell()
        self._stream.seek(self._start)
        self._stream.write(_header([root]))
        self._stream.seek(end)


_NO_ROOT: Final = bytes(32)
_CID_BYTES: Final = len(PREFIX) + len(_NO_ROOT)
_VARINT_BITS_MAX: Final = 63
_NOT_OURS: Final = "this is no archive of blocks of this database"


def _header(roots: Iterable[Digest]) -> bytes:
    content = encode_content({"roots": [link_of(root) for root in roots], "version": 1})
    return _varint(len(content)) + content


@lru_cache(maxsize=1024)
def _section_head(block_bytes: int) -> bytes:
    """Remembered: blocks have few sizes, and this was half of a section's time."""
    return _varint(_CID_BYTES + block_bytes) + PREFIX


def _varint(number: int) -> bytes:
    """Unsigned LEB128."""
    groups = bytearray()
    while number >= 0x80:
        groups.append(number & 0x7F | 0x80)
        number >>= 7
    groups.append(number)
    return bytes(groups)


def _read_varint(content: bytes, at: int) -> tuple[int, int]:
    """The number at ``at``, and the place after it."""
    number = 0
    for shift, byte in zip(range(0, _VARINT_BITS_MAX, 7), content[at : at + 9], strict=False):
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number, at + shift // 7 + 1
    raise BadBlock("the archive is cut")
