"""CAR (content-addressable archive) version 1: a sequence of IPLD blocks, each after its CID.

    header    varint(length)  DAG-CBOR {"roots": [links], "version": 1}
    section   varint(length of CID and block)  CID  block          …until the end of the file

See https://ipld.io/specs/transport/car/carv1/.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from hashlib import sha256
from typing import BinaryIO, Final

from cluster_core.common.types import Digest
from cluster_core.graph.model.blocks import digest_of, encode_content, link_of
from cluster_core.graph.model.cid import PREFIX, cid_text

__all__ = ["BadBlock", "CarWriter", "archive", "archived_blocks"]


class BadBlock(Exception):
    """A block does not match its CID, or an archive is malformed."""


def archive(blocks: Sequence[tuple[Digest, bytes]], roots: Sequence[Digest] = ()) -> bytes:
    """Encode ``blocks`` as an archive. Without ``roots``, every block is a root."""
    parts = [_header(roots or [digest for digest, _ in blocks])]
    for digest, block in blocks:
        parts += (_section_head(len(block)), digest, block)
    return b"".join(parts)


def archived_blocks(content: bytes) -> Iterator[tuple[Digest, bytes]]:
    """Yield the blocks of an archive without verifying their hashes. Raises BadBlock."""
    size, at = _read_varint(content, 0)
    at += size
    length, prefix_bytes = len(content), len(PREFIX)
    while at < length:
        size = content[at]
        if size < 0x80:
            at += 1
        elif at + 1 < length and (high := content[at + 1]) < 0x80:  # inlined, since a call would
            size, at = size - 0x80 | high << 7, at + 2  # double the time of this loop
        else:
            size, at = _read_varint(content, at)
        digest_at, block_at, end = at + prefix_bytes, at + _CID_BYTES, at + size
        if content[at:digest_at] != PREFIX or not block_at <= end <= length:
            raise BadBlock(_NOT_OURS)
        yield content[digest_at:block_at], content[block_at:end]
        at = end


class CarWriter:
    """Writes an archive with a single root to a seekable stream.

    The root comes first in the file but is known last. Our CIDs have a fixed length, so the writer
    reserves space for the header and fills it in at the end.
    """

    def __init__(self, stream: BinaryIO) -> None:
        self.blocks = 0
        self._stream = stream
        self._start = stream.tell()
        stream.write(_header([_NO_ROOT]))

    def add(self, digest: Digest, block: bytes) -> None:
        """Append an encoded block. Raises BadBlock if it does not hash to ``digest``."""
        if sha256(block).digest() != digest:
            raise BadBlock(f"the block of {cid_text(digest)} does not match its CID")
        self._stream.write(_section_head(len(block)) + digest + block)
        self.blocks += 1

    def add_content(self, content: object) -> Digest:
        """Encode ``content``, append the block and return its digest."""
        block = encode_content(content)
        digest = digest_of(block)
        self.add(digest, block)
        return digest

    def finish(self, root: Digest) -> None:
        """Write the root. No block may be added afterwards."""
        end = self._stream.tell()
        self._stream.seek(self._start)
        self._stream.write(_header([root]))
        self._stream.seek(end)


_NO_ROOT: Final = bytes(32)
_CID_BYTES: Final = len(PREFIX) + len(_NO_ROOT)
_VARINT_BITS_MAX: Final = 63
_NOT_OURS: Final = "this is not an archive of this database's blocks"


def _header(roots: Iterable[Digest]) -> bytes:
    content = encode_content({"roots": [link_of(root) for root in roots], "version": 1})
    return _varint(len(content)) + content


@lru_cache(maxsize=1024)
def _section_head(block_bytes: int) -> bytes:
    """Cached: blocks have few distinct sizes, and this is half the cost of a section."""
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
    """Return the varint at offset ``at`` and the offset after it."""
    number = 0
    for shift, byte in zip(range(0, _VARINT_BITS_MAX, 7), content[at : at + 9], strict=False):
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number, at + shift // 7 + 1
    raise BadBlock("the archive is truncated")
