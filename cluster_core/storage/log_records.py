"""Record headers of RocksDB's log format, which the write-ahead log and the MANIFEST share."""

from collections.abc import Iterator
from pathlib import Path
from struct import Struct
from typing import Final, NamedTuple

__all__ = ["RecordHeader", "invalidate_foreign_records", "prefix_checksums", "suspect_headers"]

_BLOCK_BYTES: Final = 32 << 10
_HEADER: Final = Struct("<IHB")
"""Checksum, length and type."""
_TYPE_MAX: Final = 4
"""Higher types belong to features that we never enable, such as recycled logs."""
_INVALID_TYPE: Final = b"\x7f"


class RecordHeader(NamedTuple):
    type_offset: int
    """The position of the type byte in the file."""
    checksum: int
    is_foreign: bool
    """The type is not one that our stores write."""
    cut_content: bytes | None
    """Set if the record runs past its block or the file: the type byte and all that follows."""


def suspect_headers(path: Path) -> Iterator[RecordHeader]:
    """Yield the first header of each block that is foreign or cut. Checksums are not verified."""
    with path.open("rb") as file:
        offset = 0
        while block := file.read(_BLOCK_BYTES):
            at = 0
            while at + _HEADER.size <= len(block):
                checksum, length, kind = _HEADER.unpack_from(block, at)
                type_at = at + _HEADER.size - 1
                at = type_at + 1 + length
                if kind > _TYPE_MAX or at > len(block):
                    cut = block[type_at:] if at > len(block) else None
                    yield RecordHeader(offset + type_at, checksum, kind > _TYPE_MAX, cut)
                    break
            offset += len(block)


def invalidate_foreign_records(path: Path) -> None:
    """Make each record with a damaged type byte fail its checksum like any other bad record.

    RocksDB 10.4 loops forever on a record whose type says that the log is recycled. It skips the
    rest of a block after a bad record, where an apparent header may be data, which stays intact.
    """
    for header in suspect_headers(path):
        if header.is_foreign and _follows_intact_records(path, header):
            with path.open("r+b") as file:
                file.seek(header.type_offset)
                file.write(_INVALID_TYPE)


def prefix_checksums(content: bytes) -> Iterator[int]:
    """Yield RocksDB's masked CRC-32C of each non-empty prefix of ``content``."""
    state = 0xFFFFFFFF
    for byte in content:
        state ^= byte
        for _ in range(8):
            state = (state >> 1) ^ (0x82F63B78 if state & 1 else 0)
        crc = state ^ 0xFFFFFFFF
        yield ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF


def _follows_intact_records(path: Path, header: RecordHeader) -> bool:
    """Return whether all records before ``header`` in its block match their checksums."""
    block_start = header.type_offset - header.type_offset % _BLOCK_BYTES
    with path.open("rb") as file:
        file.seek(block_start)
        records = file.read(header.type_offset + 1 - _HEADER.size - block_start)
    at = 0
    while at < len(records):
        checksum, length, _ = _HEADER.unpack_from(records, at)
        type_at = at + _HEADER.size - 1
        at = type_at + 1 + length
        *_, actual = prefix_checksums(records[type_at:at])
        if actual != checksum:
            return False
    return True
