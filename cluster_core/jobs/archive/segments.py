"""Pages: some thousand rows with their blocks, as one CAR archive, compressed with zstd.

The root is the first block, and its CID is the name of the page::

    {"kind": "kotoba-page", "format": 1,
     "keys": [[partition, name, idempotency entry]],
     "rows": [[entity, version or null, written, created,
               [label, source, target] of a deleted edge or null, replaced or null]]}

The blocks of the versions follow, in the order of the rows. So the name vouches for every byte.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from struct import Struct
from typing import Annotated, Final, Literal, NamedTuple

import msgspec
from cbor2 import CBORDecodeError, CBORTag, dumps
from libipld import decode_dag_cbor
from msgspec import Meta

from cluster_core.common.types import Digest, Partition, Timestamp
from cluster_core.errors import BackupDamaged
from cluster_core.graph.blocks import LINK_TAG, NONCE_BYTES, digest_of
from cluster_core.graph.car import BadBlock, archive, archived_blocks
from cluster_core.graph.cid import PREFIX, cid_text
from cluster_core.jobs.archive.compression import zstd
from cluster_core.jobs.archive.rows import Ends, Row, is_label, require_tame
from cluster_core.txn.idempotency import decode_remembered

__all__ = [
    "FORMAT",
    "PACKED_BYTES_MAX",
    "PAGE_BYTES_MAX",
    "PAGE_ROWS_MAX",
    "FirstVersionBatch",
    "RequestKey",
    "Segment",
    "SegmentBuilder",
    "decode_firsts",
    "decode_page",
    "encode_page",
    "pages_of_firsts",
]

FORMAT: Final = 1
"""Of pages and manifests."""

PAGE_ROWS_MAX: Final = 5_000
"""Rows and keys together."""

PAGE_BYTES_MAX: Final = 16 << 20
"""Unpacked."""

PACKED_BYTES_MAX: Final = PAGE_BYTES_MAX + (PAGE_BYTES_MAX >> 7)
"""What cannot be compressed grows a little."""

ROOT_BYTES_MAX: Final = 2 << 20
"""Decoded, a root that is made to harm takes sixty times its size."""

_ROW_BYTES: Final = 240
"""Of a row in the root, at most, but for a label."""
_SECTION_BYTES: Final = 40
_LEVEL: Final = 1
"""Digests and nonces are half of a page, and no level does anything about them."""
_LEVEL_IN_HASTE: Final = -3
"""Finds the digests that repeat, and little else."""


class RequestKey(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What ``partition`` remembers of a request with an Idempotency-Key (``txn/idempotency.py``): under
    ``name``, an encoded ``Remembered`` that is decided."""

    partition: Partition
    name: Annotated[bytes, Meta(min_length=NONCE_BYTES, max_length=NONCE_BYTES + 4)]
    entry: bytes

    @property
    def written(self) -> Timestamp:
        timestamp: Timestamp = decode_remembered(self.entry).timestamp
        return timestamp


class Segment(msgspec.Struct, frozen=True):
    """The rows of one entity are in the order of their times, from page to page too."""

    rows: list[Row] = []
    keys: list[RequestKey] = []

    def __len__(self) -> int:
        return len(self.rows) + len(self.keys)


class FirstVersionBatch(NamedTuple):
    """Rows that are first versions, without an object for each."""

    names: list[Digest]
    blocks: list[bytes]
    written: list[Timestamp]

    @classmethod
    def among(cls, rows: list[Row]) -> tuple[FirstVersionBatch, list[Row]]:
        """And the other rows."""
        own = [row for row in rows if row.version == row.entity]
        names, blocks = [row.entity for row in own], [row.block for row in own]
        others = [row for row in rows if row.version != row.entity]
        return cls(names, blocks, [row.written for row in own]), others

    def row(self, place: int) -> Row:
        name, written = self.names[place], self.written[place]
        return Row(name, name, written, written, self.blocks[place])

    def parts(self, bytes_max: int) -> Iterator[FirstVersionBatch]:
        """Whose blocks have no more, on average."""
        count = len(self.names) // (sum(map(len, self.blocks)) // bytes_max + 1) + 1
        for begin in range(0, len(self.names), count):
            some = slice(begin, begin + count)
            yield FirstVersionBatch(self.names[some], self.blocks[some], self.written[some])


class SegmentBuilder:
    """A page that is being filled."""

    def __init__(self, rows_max: int = PAGE_ROWS_MAX) -> None:
        self.page = Segment()
        self._rows_max = rows_max
        self._root_bytes = 0
        self._block_bytes = 0

    @property
    def is_full(self) -> bool:
        """While it is not, there is room for some more of the largest rows."""
        return (
            len(self.page) >= self._rows_max
            or self._root_bytes >= ROOT_BYTES_MAX * 3 // 4
            or self._block_bytes >= PAGE_BYTES_MAX // 4
        )

    def add(self, row: Row) -> None:
        self.page.rows.append(row)
        self._root_bytes += _ROW_BYTES + (len(row.ends.label.encode()) if row.ends else 0)
        self._block_bytes += _SECTION_BYTES + len(row.block)

    def add_key(self, key: RequestKey) -> None:
        self.page.keys.append(key)
        self._root_bytes += _SECTION_BYTES + len(key.entry)


# The usual row lives and replaces none, as all do in a full backup and a first load. It has one
# length, so it is packed and unpacked as a whole: a fifth of what CBOR libraries take for it.

_KIND: Final = b"\x64kind\x6bkotoba-page\x64rows"
_END: Final = b"\x66format" + dumps(FORMAT)
_LINK: Final = dumps(CBORTag(LINK_TAG, b"\0" + PREFIX + bytes(32)))[:-32]
_USUAL_HEAD: Final = b"\x86" + _LINK
_U64: Final = b"\x1b"
_NULLS: Final = b"\xf6\xf6"
_USUAL_FROM: Final = 1 << 32
"""Smaller numbers are written shorter."""
_USUAL: Final = Struct(">10s32s9s32ssQsQ2s")
_USUAL_FIELDS: Final = Struct(">10x32s9x32sxQxQ2x")
_USUAL_ROOT: Final = re.compile(
    rb"\xa4\x64keys\x80%b(?:[\x80-\x97]|\x98.|\x99..)(.*)%b" % (_KIND, _END), re.DOTALL
)


def _usual_places() -> list[tuple[int, bytes]]:
    """Those of a usual row at which not any byte may stand, and those that may."""
    lowest, highest = (
        _USUAL.pack(_USUAL_HEAD, digest, _LINK, digest, _U64, time, _U64, time, _NULLS)
        for digest, time in ((bytes(32), 1 << 56), (b"\xff" * 32, (1 << 62) - 1))
    )
    allowed = [bytes(range(low, high + 1)) for low, high in zip(lowest, highest, strict=True)]
    return [(place, some) for place, some in enumerate(allowed) if len(some) < 256]


_USUAL_PLACES: Final = _usual_places()


# Writing.


def encode_page(page: Segment) -> tuple[Digest, bytes]:
    """Its name, and its bytes. The same page always has the same name."""
    assert len(page) <= PAGE_ROWS_MAX
    root = _root_of(page.keys, len(page.rows), b"".join(map(_listed, page.rows)))
    blocks = [(row.version, row.block) for row in page.rows if row.version is not None]
    return _packed(root, blocks, _LEVEL)


def pages_of_firsts(digests: list[Digest], blocks: list[bytes], at: Timestamp) -> Iterator[bytes]:
    """As many as it takes for first versions that were all written ``at`` one time, to be sent and
    not kept: what :func:`encode_page` makes of their rows, without an object for each."""
    half = len(blocks) // 2
    if half and (len(blocks) > PAGE_ROWS_MAX or sum(map(len, blocks)) > PAGE_BYTES_MAX // 2):
        yield from pages_of_firsts(digests[:half], blocks[:half], at)
        yield from pages_of_firsts(digests[half:], blocks[half:], at)
    elif blocks:
        root = _root_of_firsts(digests, at)
        yield _packed(root, zip(digests, blocks, strict=True), _LEVEL_IN_HASTE)[1]


def _root_of_firsts(digests: list[Digest], at: Timestamp) -> bytes:
    parts = [_USUAL_HEAD, b"", _LINK, b"", dumps(at) * 2 + _NULLS] * len(digests)
    parts[1::5] = parts[3::5] = digests
    return _root_of([], len(digests), b"".join(parts))


def _packed(
    root: bytes, blocks: Iterable[tuple[Digest, bytes]], level: int
) -> tuple[Digest, bytes]:
    name = digest_of(root)
    unpacked = archive([(name, root), *blocks], roots=[name])
    assert len(root) <= ROOT_BYTES_MAX
    assert len(unpacked) <= PAGE_BYTES_MAX
    return name, zstd.compress(unpacked, level)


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

_Cid = Annotated[bytes, Meta(min_length=36, max_length=36)]
_Hash = Annotated[bytes, Meta(min_length=32, max_length=32)]
_Time = Annotated[int, Meta(ge=1, lt=1 << 62)]
_Listed = tuple[_Cid, _Cid | None, _Time, _Time, tuple[str, _Cid, _Cid] | None, _Hash | None]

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
    """The page in ``packed``, which must be the one with ``name``. Every block has its hash; what
    is in one, :func:`~cluster_core.jobs.archive.rows.content_of` tells. Raises BackupDamaged."""
    try:
        return _decoded(_unpacked(packed), name)
    except _UNREADABLE as error:
        which = "a page" if name is None else f"page {cid_text(name)}"
        raise BackupDamaged(f"{which} is damaged: {str(error)[:200]}") from None


def decode_firsts(packed: bytes, at: Timestamp) -> FirstVersionBatch:
    """As :func:`decode_page`, in half the time, of one that must have nothing but first versions
    that were written ``at`` one time."""
    with suppress(*_UNREADABLE):
        unpacked = _unpacked(packed)
        sections = list(islice(archived_blocks(unpacked), 1 + PAGE_ROWS_MAX + 1))
        names = [name for name, block in sections if sha256(block).digest() == name]
        blocks = [block for _, block in sections]
        if (
            0 < len(names) == len(sections) <= 1 + PAGE_ROWS_MAX
            and blocks[0] == _root_of_firsts(names[1:], at)
            and unpacked.startswith(archive([], roots=names[:1]))
        ):
            return FirstVersionBatch(names[1:], blocks[1:], [at] * (len(names) - 1))
    decode_page(packed)  # says what is damaged
    raise BackupDamaged("a page of a first load has first versions, all of its as_of")


def _unpacked(packed: bytes) -> bytes:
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
        raise ValueError("its root has another hash")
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
    """None for any other, also for a damaged one: the long way says what is wrong with that."""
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
    require_tame(encoded)  # libipld makes room for all that each list in a list says it has
    root = msgspec.convert(decode_dag_cbor(encoded), _Root, builtin_types=(bytes,))
    rows = [_row(listed, blocks) for listed in root.rows]
    if any(decode_remembered(key.entry).transaction for key in root.keys):
        raise ValueError("it has an answer that is not decided")
    return Segment(rows, root.keys)


def _row(listed: _Listed, blocks: Iterator[tuple[Digest, bytes]]) -> Row:
    cid, version_cid, written, created, edge, replaced = listed
    entity = _digest(cid)
    if version_cid is None:
        ends = edge and Ends(edge[0], _digest(edge[1]), _digest(edge[2]))
        if replaced is None or created >= written or (ends and not is_label(ends.label)):
            raise ValueError(f"the deletion of {cid_text(entity)} cannot be")
        return Row(entity, None, written, created, b"", ends, replaced)
    if edge is not None:
        raise ValueError(f"version {cid_text(_digest(version_cid))} cannot be")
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
        raise ValueError(f"the block of {cid_text(version)} has another hash")
    if created > written or (version == entity and created != written):
        raise ValueError(f"version {cid_text(version)} cannot be")
    return Row(entity, version, written, created, block, None, replaced)


def _digest(cid: bytes) -> Digest:
    if not cid.startswith(PREFIX):
        raise ValueError("it has a link that is none of ours")
    return cid[len(PREFIX) :]
