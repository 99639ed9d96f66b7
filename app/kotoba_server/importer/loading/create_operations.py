"""Conversion of import rows to ``create_node`` and ``create_edge`` operations."""

from collections.abc import Collection
from typing import Any

import msgspec

from cluster_core.graph.model.cid import cid_text
from kotoba_server.importer.ledger import Ledger, Place, RowError
from kotoba_server.importer.ledger.names import NodeNames
from kotoba_server.importer.model.notations import NULL_MARKERS
from kotoba_server.importer.model.rows import BadRow, ColumnBatch, EdgeRow, Key, NodeRow, Row

__all__ = ["Creations", "repeated", "same_id", "unknown"]


class Creations:
    """Builds create operations from rows.

    They depend only on the rows and on the nodes of earlier files, so every attempt sends the same.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._names = ledger.names
        self.known_before = 0
        """Number of rows whose node an earlier import created."""
        self.warnings: dict[tuple[int, int], str] = {}
        """One for each pair of files that share ids."""

    def operation(self, file: int, row: Row) -> dict[str, Any] | RowError:
        if isinstance(row, EdgeRow):
            return self._edge(row)
        refused = self.claim(file, row)
        if refused is not None:
            return refused
        assert isinstance(row, NodeRow)
        return {"op": "create_node", "labels": row.labels, "properties": row.properties}

    def with_free_name(self, file: int, row: Row, command_files: Collection[int]) -> Row:
        """Settle a node's name that an earlier command wrote, if either id is optional.

        An optional id yields to a declared one, and to a later optional one.
        """
        names = self._names
        if not isinstance(row, NodeRow) or row.key is None or names.digest(row.key) is None:
            return row
        holder = names.holder(row.key)
        is_released = names.is_optional(holder.file)
        if holder.file in command_files or not (is_released or names.is_optional(file)):
            return row
        if (file, holder.file) not in self.warnings:
            self.warnings[file, holder.file] = (
                f"warning: IDs of {holder.name} were used again, such as {row.key[1][:80]!r}; "
                f"edges get the {'new' if is_released else 'earlier'} nodes"
            )
            names.record_reuse(file, self.warnings[file, holder.file])
        if not is_released:
            return msgspec.structs.replace(row, key=None)
        names.release(row.key)
        return row

    def edges(self, rows: ColumnBatch) -> list[dict[str, Any]] | None:
        """Batched :meth:`operation`, or None unless all ends are nodes of the ledger."""
        sources, targets = (list(filter(None, self._names.digests(end))) for end in rows.named)
        if len(sources) < len(rows) or len(targets) < len(rows):
            return None
        ends = map(cid_text, sources), map(cid_text, targets)
        return list(map(_create_edge, rows.labels, *ends, rows.properties_by_row()))

    def claim(self, file: int, row: NodeRow | BadRow) -> RowError | None:
        """Claim the row's name; return an error if the row cannot become a node."""
        is_first = row.key is None or self._names.claim(row.key, file, row.line)
        if isinstance(row, BadRow):
            return RowError(row.line, "unreadable", row.why)
        if row.key is not None and not is_first:
            return self._repeated(file, row.line, row.key)
        return None

    def _edge(self, row: EdgeRow) -> dict[str, Any] | RowError:
        source, target = self._names.cid_of(row.source), self._names.cid_of(row.target)
        if source is None or target is None:
            return unknown(self._names, row.line, row.source if source is None else row.target)
        return _create_edge(row.label, source, target, row.properties)

    def _repeated(self, file: int, line: int, key: Key) -> RowError:
        first = self._names.holder(key)
        if first.file == file:
            return same_id(file, line, first, key)
        self.known_before += 1
        why = f"{_id_text(key)} was imported before, from {first.seen_from(file)}"
        return RowError(line, "repeated_key", why)


def _create_edge(
    label: str, source: str, target: str, properties: dict[str, Any]
) -> dict[str, Any]:
    return {
        "op": "create_edge",
        "label": label,
        "source_cid": source,
        "target_cid": target,
        "properties": properties,
    }


def repeated(file: int, line: int, first: Place, why: str) -> RowError:
    """Return the error for a row that duplicates the row at ``first``."""
    return RowError(line, "repeated_key", f"{first.seen_from(file)} {why}")


def same_id(file: int, line: int, first: Place, key: Key) -> RowError:
    return repeated(file, line, first, f"already has {_id_text(key)}")


def unknown(names: NodeNames, line: int, key: Key) -> RowError:
    """Return the error for an edge whose end ``key`` is not a node."""
    if names.is_claimed(key):
        return RowError(line, "unknown_key", f"the row of the node with {_id_text(key)} failed")
    if key[1] in NULL_MARKERS:
        return RowError(line, "unknown_key", f"an end is missing: {key[1]} stands for no value")
    return RowError(line, "unknown_key", f"no node has {_id_text(key)}")


def _id_text(key: Key) -> str:
    space, name = key
    return f"the ID {name[:80]!r}" + (f" in the ID space {space}" if space else "")
