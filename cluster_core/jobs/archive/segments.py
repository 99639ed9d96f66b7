"""Backup segments: a few thousand rows and their blocks in one zstd-compressed CAR archive.

The format and the API call a segment a *page*. The first block is the root, and its CID is the
segment's name::

    {"kind": "kotoba-page", "format": 1,
     "keys": [[partition, name, idempotency entry]],
     "rows": [[entity, version or null, written, created,
               [label, source, target] of a deleted edge or null, replaced or null]]}

The blocks of the versions follow in row order, so the name authenticates every byte.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from compression import zstd
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from struct import Struct
from typing import Annotated, Final, Literal, NamedTuple

import msgspec
from cbor2 import CBORDecodeError, CBORTag, dumps
from libipld import CID, decode_dag_cbor
from msgspec import Meta

from cluster_core.common.types import Digest, Partition, Timestamp
from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.blocks import LINK_TAG, NONCE_BYTES, digest_of
from cluster_core.graph.model.car import BadBlock, archive, archived_blocks
from cluster_core.graph.model.cid import PREFIX, cid_text
from cluster_core.jobs.archive.rows import Ends, Row, is_label, require_tame
from cluster_core.txn.idempotency import decode_idempotency_record

__all__ = [
    "FORMAT",
    "PACKED_BYTES_MAX",
    "PAGE_BYTES_MAX",
    "PAGE_ROWS_MAX",
    "FirstVersionBatch",
    "RequestKey",
    "Segment",
    "SegmentBuilder",
    "archive_of",
    "compressed",
    "decode_firsts",
    "decode_page",
    "decompressed",
    "encode_page",
    "pages_of_firsts",
    "root_of",
]

FORMAT: Final = 1
"""The format version of segments, and of manifests without parts."""

PAGE_ROWS_MAX: Final = 5_000
"""The limit on rows and idempotency records together."""

PAGE_BYTES_MAX: Final = 16 << 20
"""The limit on the uncompressed size."""

PACKED_BYTES_MAX: Final = PAGE_BYTES_MAX + (PAGE_BYTES_MAX >> 7)
"""Incompressible data grows slightly."""

ROOT_BYTES_MAX: Final = 2 << 20
"""A malicious root can expand to sixty times this size when decoded."""

_ROW_BYTES: Final = 240
"""The largest size of a row in the root, excluding its label."""
_SECTION_BYTES: Final = 40
_LEVEL: Final = 1
"""Half of a segment is digests and nonces, which no level compresses."""
_LEVEL_IN_HASTE: Final = -3
"""This level finds repeated digests and little else."""


class RequestKey(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """An archived idempotency record (``txn/idempotency.py``) of ``partition``.

    ``entry`` is the encoded record stored under ``name``. Its transaction is decided.
    """

    partition: Partition
    name: Annotated[bytes, Meta(min_length=NONCE_BYTES, max_length=NONCE_BYTES + 4)]
    entry: bytes

    @property
    def written(self) -> Timestamp:
        timestamp: Timestamp = decode_idempotency_record(self.entry).timestamp
        return timestamp


class Segment(msgspec.Struct, frozen=True):
    """A decoded segment. The rows of an entity are in timestamp order, also across segments."""

    rows: list[Row] = []
    keys: list[RequestKey] = []

    def __len__(self) -> int:
        return len(self.rows) + len(self.keys)


class FirstVersionBatch(NamedTuple):
    """First-version rows in columnar form, which avoids one object per row."""

    names: list[Digest]
    blocks: list[bytes]
    written: list[Timestamp]

    @classmethod
    def among(cls, rows: list[Row]) -> tuple[FirstVersionBatch, list[Row]]:
        """Split ``rows`` into a batch of first versions and the remaining rows."""
        own = [row for row in rows if row.version == row.entity]
        names, blocks = [row.entity for row in own], [row.block for row in own]
        others = [row for row in rows if row.version != row.entity]
        return cls(names, blocks, [row.written for row in own]), others

    def row(self, place: int) -> Row:
        name, written = self.names[place], self.written[place]
        return Row(name, name, written, written, self.blocks[place])

    def parts(self, bytes_max: int) -> Iterator[FirstVersionBatch]:
        """Split into batches whose blocks total at most ``bytes_max`` on average."""
        count = len(self.names) // (sum(map(len, self.blocks)) // bytes_max + 1) + 1
        for begin in range(0, len(self.names), count):
            some = slice(begin, begin + count)
            yield FirstVersionBatch(self.names[some], self.blocks[some], self.written[some])


class SegmentBuilder:
    """Accumulates rows into a segment and tracks its size."""

    def __init__(self, rows_max: int = PAGE_ROWS_MAX) -> None:
        self.page = Segment()
        self._rows_max = rows_max
        self._root_bytes = 0
        self._block_bytes = 0

    @property
    def is_full(self) -> bool:
        """Until this is true, there is room for several more rows of the largest size."""
        return (
            len(self.page) >= self._rows_max
            or self._root_bytes >= ROOT_BYTES_MAX * 3 // 4
            or self._block_bytes >= PAGE_BYTES_MAX // 4
        )

    def room(self) -> int:
        """Return the number of rows that may still be added."""
        return self._rows_max - len(self.page)

    def add(self, rows: Sequence[Row], keys: Sequence[RequestKey] = ()) -> None:
        self.page.rows.extend(rows)
        self.page.keys.extend(keys)
        self._root_bytes += _ROW_BYTES * len(rows)
        self._block_bytes += _SECTION_BYTES * len(rows)
        for row in rows:
            self._block_bytes += len(row.block)
            if row.ends:
                self._root_bytes += len(row.ends.label.encode())
        for key in keys:
            self._root_bytes += _SECTION_BYTES + len(key.entry)


# A *usual* row is live and replaces nothing, as in full backups and bulk loads. It has a fixed
# length, so it is packed as one struct, in a fifth of the time that a CBOR library takes.

_KIND: Final = b"\x64kind\x6bkotoba-page\x64rows"
_END: Final = b"\x66format" + dumps(FORMAT)
_LINK: Final = dumps(CBORTag(LINK_TAG, b"\0" + PREFIX + bytes(32)))[:-32]
_USUAL_HEAD: Final = b"\x86" + _LINK
_U64: Final = b"\x1b"
_NULLS: Final = b"\xf6\xf6"
_USUAL_FROM: Final = 1 << 32
"""CBOR encodes smaller numbers in fewer bytes."""
_USUAL: Final = Struct(">10s32s9s32ssQsQ2s")
_USUAL_FIELDS: Final = Struct(">10x32s9x32sxQxQ2x")
_USUAL_ROOT: Final = re.compile(
    rb"\xa4\x64keys\x80%b(?:[\x80-\x97]|\x98.|\x99..)(.*)%b" % (_KIND, _END), re.DOTALL
)


def _usual_places() -> list[tuple[int, bytes]]:
    """List the constrained offsets of a usual row, with the bytes allowed at each."""
    lowest, highest = (
        _USUAL.pack(_USUAL_HEAD, digest, _LINK, digest, _U64, time, _U64, time, _NULLS)
        for digest, time in ((bytes(32), 1 << 56), (b"\xff" * 32, (1 << 62) - 1))
    )
    allowed = [bytes(range(low, high + 1)) for low, high in zip(lowest, highest, strict=True)]
    return [(place, some) for place, some in enumerate(allowed) if len(some) < 256]


_USUAL_PLACES: Final = _usual_places()


# Writing.


def encode_page(page: Segment) -> tuple[Digest, bytes]:
    """Return the segment's name and bytes. Equal segments have equal names."""
    name, unpacked = archive_of(page, root_of(page))
    return name, compressed(unpacked)


def root_of(page: Segment) -> bytes:
    """Encode the root: the first step of :func:`encode_page`, for callers that yield between."""
    assert len(page) <= PAGE_ROWS_MAX
    return _root_of(page.keys, len(page.rows), b"".join(map(_listed, page.rows)))


def archive_of(page: Segment, root: bytes) -> tuple[Digest, bytes]:
    """Return the segment's name and its uncompressed bytes."""
    return _archived(
        root, [(row.version, row.block) for row in page.rows if row.version is not None]
    )


def compressed(unpacked: bytes, level: int = _LEVEL) -> bytes:
    return zstd.compress(unpacked, level)


def pages_of_firsts(digests: list[Digest], blocks: list[bytes], at: Timestamp) -> Iterator[bytes]:
    """Encode first versions, all written ``at`` one time, into as many segments as needed.

    Equivalent to :func:`encode_page`, but without row objects and with faster compression, since
    these segments are sent rather than stored.
    """
    half = len(blocks) // 2
    if half and (len(blocks) > PAGE_ROWS_MAX or sum(map(len, blocks)) > PAGE_BYTES_MAX // 2):
        yield from pages_of_firsts(digests[:half], blocks[:half], at)
        yield from pages_of_firsts(digests[half:], blocks[half:], at)
    elif blocks:
        root = _root_of_firsts(digests, at)
        yield compressed(_archived(root, zip(digests, blocks, strict=True))[1], _LEVEL_IN_HASTE)


def _root_of_firsts(digests: list[Digest], at: Timestamp) -> bytes:
    parts = [_USUAL_HEAD, b"", _LINK, b"", dumps(at) * 2 + _NULLS] * len(digests)
    parts[1::5] = parts[3::5] = digests
    return _root_of([], len(digests), b"".join(parts))


def _archived(root: bytes, blocks: Iterable[tuple[Digest, bytes]]) -> tuple[Digest, bytes]:
    name = digest_of(root)
    unpacked = archive([(name, root), *blocks], roots=[name])
    assert len(root) <= ROOT_BYTES_MAX
    assert len(unpacked) <= PAGE_BYTES_MAX
    return name, unpacked


def _root_of(keys: list[RequestKey], count: int, rows: bytes) -> bytes:
    listed = dumps([[key.partition, key.name, key.entry] for key in keys])
    length = dumps([None] * count)[: -count or None]
    return b"".join((b"\xa4\x64keys", listed, _KIND, length, rows, _END))


def _listed(row: Row) -> bytes:
    is_usual = row.version is not None and row.replaced is None and row.ends is None
    if is_usual and _USUAL_FROM <= row.created <= row.written:
        return _USUAL.pack(
            _USUAL_HEAD,
            row.entity,
            _LINK,
            row.version,
            _U64,
            row.written,
            _U64,
            row.created,
            _NULLS,
        )
    version = None if row.version is None else _link(row.version)
    ends = row.ends and [row.ends.label, _link(row.ends.source), _link(row.ends.target)]
    return dumps([_link(row.entity), version, row.written, row.created, ends, row.replaced])


def _link(digest: Digest) -> CBORTag:
    return CBORTag(LINK_TAG, b"\0" + PREFIX + digest)


# Reading.

_Hash = Annotated[bytes, Meta(min_length=32, max_length=32)]
_Time = Annotated[int, Meta(ge=1, lt=1 << 62)]
_Listed = tuple[CID, CID | None, _Time, _Time, tuple[str, CID, CID] | None, _Hash | None]

_UNREADABLE: Final = (
    BadBlock,
    CBORDecodeError,
    RecursionError,
    ValueError,
    msgspec.MsgspecError,
    zstd.ZstdError,
)


class _Root(msgspec.Struct, frozen=True):
    kind: Literal["kotoba-page"]
    format: Literal[1]
    keys: Annotated[list[RequestKey], Meta(max_length=PAGE_ROWS_MAX)]
    rows: Annotated[list[_Listed], Meta(max_length=PAGE_ROWS_MAX)]


def decode_page(packed: bytes, name: Digest | None = None) -> Segment:
    """Decode a segment, and verify its ``name`` and every block's hash. Raises BackupDamaged.

    Block contents are validated by :func:`~cluster_core.jobs.archive.rows.content_of`.
    """
    try:
        return _decoded(decompressed(packed), name)
    except _UNREADABLE as error:
        which = "a page" if name is None else f"page {cid_text(name)}"
        raise BackupDamaged(f"{which} is damaged: {str(error)[:200]}") from None


def decode_firsts(packed: bytes, at: Timestamp) -> FirstVersionBatch:
    """Decode a segment that must contain only first versions written ``at`` one time.

    Takes half the time of :func:`decode_page`.
    """
    with suppress(*_UNREADABLE):
        unpacked = decompressed(packed)
        sections = list(islice(archived_blocks(unpacked), 1 + PAGE_ROWS_MAX + 1))
        names = [name for name, block in sections if sha256(block).digest() == name]
        blocks = [block for _, block in sections]
        if (
            0 < len(names) == len(sections) <= 1 + PAGE_ROWS_MAX
            and blocks[0] == _root_of_firsts(names[1:], at)
            and unpacked.startswith(archive([], roots=names[:1]))
        ):
            return FirstVersionBatch(names[1:], blocks[1:], [at] * (len(names) - 1))
    decode_page(packed)  # raises a more specific error if it is damaged
    raise BackupDamaged(
        "a page of a bulk load may contain only first versions written at its as_of"
    )


def decompressed(packed: bytes) -> bytes:
    """Decompress one frame of at most ``PAGE_BYTES_MAX``. Raises ValueError or ZstdError."""
    unpacker = zstd.ZstdDecompressor(options={zstd.DecompressionParameter.window_log_max: 24})
    unpacked = unpacker.decompress(packed, PAGE_BYTES_MAX + 1)
    if len(unpacked) > PAGE_BYTES_MAX:
        raise ValueError(f"it has more than {PAGE_BYTES_MAX} bytes")
    if not unpacker.eof or unpacker.unused_data:
        raise ValueError("it does not end where it should")
    return unpacked


def _decoded(unpacked: bytes, name: Digest | None) -> Segment:
    blocks = archived_blocks(unpacked)
    digest, encoded = next(blocks, (b"", b""))
    if sha256(encoded).digest() != digest or name not in (None, digest):
        raise ValueError("its root does not match its hash")
    if not unpacked.startswith(archive([], roots=[digest])):
        raise ValueError("its header names another root")
    if len(encoded) > ROOT_BYTES_MAX:
        raise ValueError(f"its root has more than {ROOT_BYTES_MAX} bytes")
    page = _usual_page(encoded, blocks)
    if page is None:
        blocks = islice(archived_blocks(unpacked), 1, None)
        page = _any_page(encoded, blocks)
    if next(blocks, None) is not None:
        raise ValueError("it has blocks that no row names")
    return page


def _usual_page(encoded: bytes, blocks: Iterator[tuple[Digest, bytes]]) -> Segment | None:
    """Fast path for a segment of usual rows. Returns None otherwise; the slow path reports
    errors.
    """
    found = _USUAL_ROOT.fullmatch(encoded)
    if found is None:
        return None
    listed, size = found[1], _USUAL.size
    count, rest = divmod(len(listed), size)
    if rest or count > PAGE_ROWS_MAX or _root_of([], count, listed) != encoded:
        return None
    if any(listed[place::size].translate(None, allowed) for place, allowed in _USUAL_PLACES):
        return None
    rows = [
        Row(entity, version, written, created, block)
        for (entity, version, written, created), (digest, block) in zip(
            _USUAL_FIELDS.iter_unpack(listed), blocks, strict=False
        )
        if digest == version == sha256(block).digest()
        and (created == written or (created < written and version != entity))
    ]
    return Segment(rows) if len(rows) == count else None


def _any_page(encoded: bytes, blocks: Iterator[tuple[Digest, bytes]]) -> Segment:
    require_tame(encoded)  # libipld preallocates the declared length of every nested list
    root = msgspec.convert(decode_dag_cbor(encoded), _Root, builtin_types=(bytes,))
    rows = [_row(listed, blocks) for listed in root.rows]
    if any(decode_idempotency_record(key.entry).transaction for key in root.keys):
        raise ValueError("it has an undecided idempotency record")
    return Segment(rows, root.keys)


def _row(listed: _Listed, blocks: Iterator[tuple[Digest, bytes]]) -> Row:
    cid, version_cid, written, created, edge, replaced = listed
    entity = _digest(cid)
    if version_cid is None:
        ends = edge and Ends(edge[0], _digest(edge[1]), _digest(edge[2]))
        if replaced is None or created >= written or (ends and not is_label(ends.label)):
            raise ValueError(f"the deletion of {cid_text(entity)} is invalid")
        return Row(entity, None, written, created, b"", ends, replaced)
    if edge is not None:
        raise ValueError(f"version {cid_text(_digest(version_cid))} is invalid")
    return _living(entity, _digest(version_cid), written, created, replaced, blocks)


def _living(
    entity: Digest,
    version: Digest,
    written: Timestamp,
    created: Timestamp,
    replaced: bytes | None,
    blocks: Iterator[tuple[Digest, bytes]],
) -> Row:
    digest, block = next(blocks, (b"", b""))
    if digest != version or sha256(block).digest() != version:
        raise ValueError(f"the block of {cid_text(version)} does not match its hash")
    if created > written or (version == entity and created != written):
        raise ValueError(f"version {cid_text(version)} is invalid")
    return Row(entity, version, written, created, block, None, replaced)


def _digest(link: CID) -> Digest:
    cid = bytes(link)
    if not cid.startswith(PREFIX):
        raise ValueError("it has a link with an unsupported CID prefix")
    return cid[len(PREFIX) :]
