"""What rows become in an import: new nodes, and new edges between them."""

from __future__ import annotations

from typing import Any

from cluster_core.errors import InvalidRequest
from cluster_core.graph.cid import cid_text, parse_cid
from kotoba_server.cli.bulk_io.ledger import Ledger, Place, RowError
from kotoba_server.cli.bulk_io.rows import BadRow, EdgeRow, Key, NodeRow, Row

__all__ = ["Creations", "cid_called", "repeated", "unknown"]


class Creations:
    """Made of the rows and of the nodes of files before this one alone, so that every attempt
    sends the same."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self.known_before = 0
        """Rows whose node an earlier import has made."""

    def operation(self, file: int, row: Row) -> dict[str, Any] | RowError:
        if isinstance(row, EdgeRow):
            return self._edge(row)
        refused = self.claim(file, row)
        if refused is not None:
            return refused
        assert isinstance(row, NodeRow)
        return {"op": "create_node", "labels": row.labels, "properties": row.properties}

    def claim(self, file: int, row: NodeRow | BadRow) -> RowError | None:
        """Give the row its name; why it is no node."""
        is_first = row.key is None or self._ledger.claim(row.key, file, row.line)
        if isinstance(row, BadRow):
            return RowError(row.line, "unreadable", row.why)
        if row.key is not None and not is_first:
            return self._repeated(file, row.line, row.key)
        return None

    def _edge(self, row: EdgeRow) -> dict[str, Any] | RowError:
        source, target = cid_called(self._ledger, row.source), cid_called(self._ledger, row.target)
        if source is None or target is None:
            return unknown(row.line, row.source if source is None else row.target)
        return {
            "op": "create_edge",
            "label": row.label,
            "source_cid": source,
            "target_cid": target,
            "properties": row.properties,
        }

    def _repeated(self, file: int, line: int, key: Key) -> RowError:
        first = self._ledger.holder(key)
        if first.file == file:
            return repeated(file, line, first, f"is {_called(key)} too")
        self.known_before += 1
        why = f"the node {_called(key)} was imported before"
        return RowError(line, "repeated_key", f"{why}; the same command with --update changes it")


def cid_called(ledger: Ledger, key: Key) -> str | None:
    """The node that a file calls ``key``; a CID that no file has may be one in the database.
    The name of a row that failed is none of these: in an export that is loaded into its own
    cluster it is the CID of the node that the row was to copy."""
    digest = ledger.digest(key)
    if digest is not None:
        return cid_text(digest)
    if ledger.is_claimed(key):
        return None
    try:
        parse_cid(key[1])
    except InvalidRequest:
        return None
    return key[1]


def repeated(file: int, line: int, first: Place, why: str) -> RowError:
    """The row at ``line`` says what ``first`` has said."""
    return RowError(line, "repeated_key", f"{first.seen_from(file)} {why}")


def unknown(line: int, key: Key) -> RowError:
    return RowError(line, "unknown_key", f"no node is {_called(key)}")


def _called(key: Key) -> str:
    space, name = key
    return f"called {name[:80]!r}" + (f" in {space}" if space else "")
