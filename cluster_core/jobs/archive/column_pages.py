"""Column pages: the rows of a bulk load, in the form that costs client and server least.

A segment (``segments.py``) has each row's digest three times, and its reader must hash and split
every block. A column page has the fields of edges as columns, and the blocks of all other rows. It
is only sent, never stored: a skippable zstd frame names the format, and a frame with a checksum
holds the page in MessagePack.

The server does not hash an edge on arrival. Verification hashes every stored edge, and fails unless
that gives the id under which the client sent it (``jobs/ingest/tally.py``).
"""

from collections.abc import Iterable
from compression import zstd
from itertools import chain
from operator import itemgetter
from typing import Annotated, Final

import msgspec
from msgspec import Meta, field

from cluster_core.common.types import ID_BYTES, Digest, Timestamp
from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.model.records import DIGEST_BYTES, edge_form
from cluster_core.jobs.archive.segments import PAGE_ROWS_MAX, decompressed

__all__ = ["COLUMN_ROWS_MAX", "ColumnPage", "decode_columns", "is_column_page"]

COLUMN_ROWS_MAX: Final = 4 * PAGE_ROWS_MAX

_FORMAT_FRAME: Final = b"\x50\x2a\x4d\x18\x08\0\0\0columns1"
_LEVEL: Final = -3
_LEVEL_OF_EDGES: Final = -1_000
"""This level hardly searches. The columns are mostly digests."""

_Column = Annotated[list[bytes], Meta(max_length=COLUMN_ROWS_MAX)]
_ID: Final = itemgetter(slice(ID_BYTES))


class ColumnPage(msgspec.Struct, array_like=True):
    """First versions that are ``written`` at one time. Labels and properties are DAG-CBOR."""

    written: Timestamp
    blocks: _Column = []
    """The rows that are not in the columns."""
    labels: _Column = []
    properties: _Column = []
    ids: bytearray = field(default_factory=bytearray)
    nonces: bytearray = field(default_factory=bytearray)
    sources: bytearray = field(default_factory=bytearray)
    targets: bytearray = field(default_factory=bytearray)

    def __len__(self) -> int:
        return len(self.blocks) + len(self.labels)

    @property
    def size(self) -> int:
        """The bytes in all fields."""
        fixed = sum(len(column) for column, _ in self.fixed_columns)
        return fixed + sum(map(len, chain(self.blocks, self.labels, self.properties)))

    @property
    def fixed_columns(self) -> list[tuple[bytearray, int]]:
        """The ids, nonces, sources and targets, each with the size of one value."""
        ends = [(self.sources, DIGEST_BYTES), (self.targets, DIGEST_BYTES)]
        return [(self.ids, ID_BYTES), (self.nonces, NONCE_BYTES), *ends]

    def add_edges(
        self, digests: Iterable[Digest], labels: Iterable[bytes], *fields: Iterable[bytes]
    ) -> None:
        """Add edges. ``fields`` are the columns of the arguments of ``records.edge_form``."""
        *fixed, properties = map(_ID, digests), *fields
        self.labels += labels
        self.properties += properties
        for (column, _), values in zip(self.fixed_columns, fixed, strict=True):
            column.extend(b"".join(values))

    def block(self, edge: int) -> bytes:
        """Return the block of the edge at a position of the columns."""
        _, *fields = (own[edge * size : (edge + 1) * size] for own, size in self.fixed_columns)
        return edge_form(self.labels[edge]) % (*fields, self.properties[edge])

    def encode(self) -> bytes:
        assert len(self) <= COLUMN_ROWS_MAX
        parameter = zstd.CompressionParameter
        level = _LEVEL if self.blocks else _LEVEL_OF_EDGES
        options: dict[int, int] = {parameter.compression_level: level, parameter.checksum_flag: 1}
        return _FORMAT_FRAME + zstd.compress(msgspec.msgpack.encode(self), options=options)


def is_column_page(packed: bytes) -> bool:
    return packed.startswith(_FORMAT_FRAME)


def decode_columns(packed: bytes, at: Timestamp) -> ColumnPage:
    """Decode a page that must be written ``at`` one time. Raises BackupDamaged.

    Labels, properties and blocks are not validated.
    """
    try:
        page = msgspec.msgpack.decode(decompressed(packed[len(_FORMAT_FRAME) :]), type=ColumnPage)
    except (RecursionError, ValueError, msgspec.MsgspecError, zstd.ZstdError) as error:
        raise BackupDamaged(f"a page is damaged: {str(error)[:200]}") from None
    counts = {len(page.properties), *(len(own) / size for own, size in page.fixed_columns)}
    if counts != {len(page.labels)} or len(page) > COLUMN_ROWS_MAX:
        raise BackupDamaged("a page is damaged: its columns differ in length, or are too long")
    if page.written != at:
        raise BackupDamaged("a page of a bulk load must be written at its as_of")
    return page
