"""Block validation for a whole segment, with the verdicts of ``rows.content_of``.

Nearly all blocks are first versions with simple properties. Such a block is split by a pattern,
and only its distinct parts are decoded. Any other goes to ``content_of``, which reports errors.
"""

import re
from collections.abc import Iterable
from typing import Final

from libipld import decode_dag_cbor, encode_dag_cbor

from cluster_core.graph.model.blocks import encode_label, encode_labels
from cluster_core.graph.model.records import EDGE_FIXED, VERTEX_BLOCK
from cluster_core.graph.model.values import are_simple
from cluster_core.jobs.archive.rows import PLAIN_BYTES_MAX, Ends, Row, content_of

__all__ = ["validated_ends"]

_EDGE_BLOCK: Final = re.compile(
    b"%b(.+?)%b.{16}%b(.{32})%b(.{32})%b(.*)" % (*map(re.escape, EDGE_FIXED),), re.DOTALL
).match


def validated_ends(rows: Iterable[Row]) -> list[bytes]:
    """Validate the blocks, and return each row's source and target joined; ``b""`` for a vertex.

    Raises BackupDamaged.
    """
    return list(map(_ValidParts().ends_of, rows))


class _ValidParts:
    """The encoded labels and properties, and the property names, that were found valid."""

    def __init__(self) -> None:
        self._edge_labels: set[bytes] = set()
        self._vertex_labels: set[bytes] = set()
        self._properties: set[bytes] = set()
        self._names: set[str] = set()

    def ends_of(self, row: Row) -> bytes:
        block = row.block
        if row.version == row.entity and len(block) <= PLAIN_BYTES_MAX:
            if edge := _EDGE_BLOCK(block):
                label, source, target, properties = edge.groups()
                if label in self._edge_labels and self._are_simple(properties):
                    return source + target
            elif (vertex := VERTEX_BLOCK(block)) and (
                vertex[2] in self._vertex_labels and self._are_simple(vertex[3])
            ):
                return b""
        ends = row.ends if row.version is None else self._decoded_ends(row)
        return ends.source + ends.target if ends else b""

    def _decoded_ends(self, row: Row) -> Ends | None:
        content = content_of(row)
        self._names.update(content.properties)
        if content.ends:
            self._edge_labels.add(encode_label(content.ends.label))
        else:
            self._vertex_labels.add(encode_labels(content.labels))
        return content.ends

    def _are_simple(self, encoded: bytes) -> bool:
        if encoded in self._properties:
            return True
        try:
            properties = decode_dag_cbor(encoded)
            are_valid = are_simple(properties) and self._names.issuperset(properties)
            if not are_valid or encode_dag_cbor(properties) != encoded:
                return False
        except Exception:  # malicious input can make a decoder raise anything
            return False
        self._properties.add(encoded)
        return True
