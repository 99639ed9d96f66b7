"""Sidecar files: small checksummed files that the engine keeps beside RocksDB's own.

They are redundant by design. A missing or damaged sidecar reads as absent and a stale one only
weakens damage detection, so older releases can ignore them and a failed write is not an error.
"""

import logging
from pathlib import Path
from typing import Final
from zlib import crc32

import msgspec

from cluster_core.common.durable_files import write_atomically

__all__ = [
    "DAMAGE",
    "IDENTITY_COPY",
    "INVENTORY",
    "MANIFEST_COPY",
    "WATERMARK",
    "encode_sidecar",
    "read_sidecar",
    "write_sidecar",
]

log = logging.getLogger("kotoba.storage")


WATERMARK: Final = "sync.watermark"
INVENTORY: Final = "files.checksums"
MANIFEST_COPY: Final = "manifest.copy"
IDENTITY_COPY: Final = "identity.copy"
DAMAGE: Final = "damage.found"

_CRC_BYTES: Final = 4


def encode_sidecar(value: object) -> bytes:
    """The content of a sidecar file: a CRC-32, then ``value`` as MessagePack."""
    body = msgspec.msgpack.encode(value)
    return crc32(body).to_bytes(_CRC_BYTES, "big") + body


def read_sidecar[T](path: Path, kind: type[T]) -> T | None:
    """The value in ``path``, or None if the file is missing or damaged."""
    try:
        content = path.read_bytes()
        checksum, body = content[:_CRC_BYTES], content[_CRC_BYTES:]
        if crc32(body) != int.from_bytes(checksum, "big"):
            return None
        return msgspec.msgpack.decode(body, type=kind)
    except OSError, msgspec.MsgspecError:
        return None


def write_sidecar(path: Path, value: object) -> bool:
    """Replace ``path`` atomically and durably. Returns False if that failed, as on a full disk."""
    try:
        write_atomically(path, encode_sidecar(value))
    except OSError as error:
        log.debug("cannot write %s: %s", path, error)
        return False
    return True
