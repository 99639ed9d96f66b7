"""Record pages: the nodes and edges of a key range, as they are stored, for exports.

The server only selects records (``graph/model/records.py``), and the client decodes them.
"""

from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import Final, Literal

import msgspec

from cluster_core.common.types import EntityId
from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.records import EDGE, EDGE_RECORD_HEAD, KIND_MASK, VERTEX, record_block

__all__ = ["RecordKind", "RecordPage", "RecordPageBuilder", "decode_record_page"]

RecordKind = Literal["nodes", "edges", "all"]

PAGE_BYTES: Final = 1 << 20
_EDGE_BYTES_MIN: Final = sum(EDGE_RECORD_HEAD)


class RecordPage(msgspec.Struct):
    """Records in the order of their ids. ``partition_count`` is that of their database.

    The page has its own ``cursor``: a proxy that drops a header must not end an export early.
    """

    partition_count: int
    node_ids: list[EntityId] = []
    nodes: list[bytes] = []
    edges: list[bytes] = []
    cursor: bytes | None = None


decode_record_page: Final = msgspec.msgpack.Decoder(RecordPage).decode


class RecordPageBuilder:
    """Collects the wanted records from sorted runs."""

    def __init__(self, kind: RecordKind, partition_count: int) -> None:
        self._has_nodes, self._has_edges = kind != "edges", kind != "nodes"
        self._page = RecordPage(partition_count)
        self._size = 0

    @property
    def is_full(self) -> bool:
        return self._size >= PAGE_BYTES

    def add(self, ids: Iterable[EntityId], records: Sequence[bytes]) -> None:
        """Raises BackupDamaged if an edge does not hash to its id, which fails a query too."""
        page = self._page
        for entity, record in zip(ids, records, strict=True):
            kind = record[0] & KIND_MASK
            if kind == EDGE and self._has_edges:
                if record[0] == EDGE and (  # a first version
                    len(record) < _EDGE_BYTES_MIN
                    or not sha256(record_block(record)).digest().startswith(entity)
                ):
                    raise BackupDamaged(f"the record of {entity.hex()} is damaged")
                page.edges.append(record)
            elif kind == VERTEX and self._has_nodes:
                page.node_ids.append(entity)
                page.nodes.append(record)
        self._size += sum(map(len, records))

    def encoded(self, cursor: bytes | None) -> bytes:
        self._page.cursor = cursor
        return msgspec.msgpack.encode(self._page)
