"""CAR archives, version 1: blocks of IPLD one after another, each behind its CID.

    header    varint(length)  DAG-CBOR {"roots": [links], "version": 1}
    section   varint(length of CID and block)  CID  block          …until the end of the file

See https://ipld.io/specs/transport/car/carv1/.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from hashlib import sha256
from itertools import starmap
from typing import BinaryIO, Final

from cluster_core.graph.blocks import digest_of, encode_content, link_of
from cluster_core.graph.cid import PREFIX, cid_text
from cluster_core.types import Digest

__all__ = ["BadBlock", "CarWriter", "archive", "archived_blocks"]


class BadBlock(Exception):
    """Bytes that are not what their CID says, or no archive of such."""


def archive(blocks: Sequence[tuple[Digest, bytes]], roots: Sequence[Digest] = ()) -> bytes:
    """An archive of blocks. Without ``roots`` they need not link each other: each is one."""
    header = _header(roots or [digest for digest, _ in blocks])
    return b"".join([header, *starmap(_section, blocks)])


def archived_blocks(content: bytes) -> Iterator[tuple[Digest, bytes]]:
    """The blocks of an archive as they lie there, not verified. Raises BadBlock."""
    size, at = _read_varint(content, 0)
    at += size
    while at < len(content):
        head = _SECTION_HEAD(content, at)
        if head is None:
            raise BadBlock(_NOT_OURS)
        block_at = head.end()
        end = block_at - _CID_BYTES + _size_in(head[1])
        if not block_at <= end <= len(content):
            raise BadBlock(_NOT_OURS)
        yield head[2], content[block_at:end]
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
        self._stream.write(_section(digest, block))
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
_SECTION_HEAD: Final = re.compile(
    rb"([\x80-\xff]{0,8}[\0-\x7f])%b(.{32})" % re.escape(PREFIX), re.DOTALL
).match
_NOT_OURS: Final = "this is no archive of blocks of this database"


def _header(roots: Iterable[Digest]) -> bytes:
    content = encode_content({"roots": [link_of(root) for root in roots], "version": 1})
    return _varint(len(content)) + content


def _section(digest: Digest, block: bytes) -> bytes:
    return _section_head(len(block)) + digest + block


@lru_cache(maxsize=1024)
def _section_head(block_bytes: int) -> bytes:
    """Remembered, as the next: blocks have few sizes, and this was half of a section's time."""
    return _varint(_CID_BYTES + block_bytes) + PREFIX


@lru_cache(maxsize=1024)
def _size_in(varint: bytes) -> int:
    return _read_varint(varint, 0)[0]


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
