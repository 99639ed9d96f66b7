"""Conversion of rows to merge operations (upserts) for ``import --update``.

A node is matched by its label's unique key, an edge by its label and ends; the file's values win. A
merge needs no Idempotency-Key, because a retry finds what the first attempt created. That holds
only if no other row describes the same node or edge, so such a row is an error.
"""

from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Any, Final

import orjson

from cluster_core.errors import InvalidRequest
from cluster_core.graph.indexes.unique import unique_key
from cluster_core.graph.model.values import value_from_json
from kotoba_server.importer.ledger import Ledger, RowError
from kotoba_server.importer.loading.create_operations import repeated, same_id, unknown
from kotoba_server.importer.model.columns import BadValue, Column, value_of
from kotoba_server.importer.model.rows import BadRow, EdgeRow, Key, NodeRow, Row
from kotoba_server.importer.planning.merge_keys import Keys

__all__ = ["Merges"]

_IDENTITY_BYTES: Final = 16


class Merges:
    """Builds merge operations from rows. ``node_keys`` must be those of unique indexes."""

    def __init__(self, ledger: Ledger, node_keys: Keys, edge_keys: Keys) -> None:
        self._ledger = ledger
        self._node_keys = node_keys
        self._edge_keys = edge_keys

    def operation(self, file: int, row: Row) -> dict[str, Any] | RowError:
        match row:
            case BadRow(line, why, name):
                if name is not None:
                    self._ledger.names.claim(name, file, line)
                return RowError(line, "unreadable", why)
            case NodeRow():
                if row.key is not None and not self._ledger.names.claim(row.key, file, row.line):
                    return same_id(file, row.line, self._ledger.names.holder(row.key), row.key)
                return self._node(file, row)
            case EdgeRow():
                return self._edge(file, row)

    def _node(self, file: int, row: NodeRow) -> dict[str, Any] | RowError:
        label = next((one for one in row.labels if one in self._node_keys), None)
        if label is None:
            labels = ", ".join(row.labels) or "none"
            why = f"no unique index identifies this row's node (labels: {labels}); see --node-key"
            return RowError(row.line, "missing_key", why)
        key = _values(self._node_keys[label], row.properties)
        try:
            values = [value_from_json(value, name) for name, value in key.items()]
        except InvalidRequest as error:
            return RowError(row.line, "unreadable", str(error))
        hashed = unique_key(0, values)
        if hashed is None:
            return _missing(row.line, key)
        first = self._ledger.merges.first_of(_identity([label, *key], hashed), file, row.line)
        if first is not None:
            return repeated(file, row.line, first, f"has the same {_key_text(key)}")
        return {
            "op": "merge_node",
            "label": label,
            "key": key,
            "labels": [one for one in row.labels if one != label],
            "properties": _others(row.properties, key),
        }

    def _edge(self, file: int, row: EdgeRow) -> dict[str, Any] | RowError:
        ends = []
        for name in (row.source, row.target):
            try:
                end = self._end(name)
            except BadValue as error:
                return RowError(row.line, "unreadable", str(error))
            if end is None:
                return unknown(self._ledger.names, row.line, name)
            ends.append(end)
        key = _values(self._edge_keys.get(row.label, ()), row.properties)
        if None in key.values():
            return _missing(row.line, key)
        merge = {
            "op": "merge_edge",
            "label": row.label,
            "source_cid": ends[0],
            "target_cid": ends[1],
            "properties": _others(row.properties, key),
        }
        try:
            identity = _identity([row.label, *ends, key])
        except orjson.JSONEncodeError as error:
            return RowError(row.line, "unreadable", f"the row cannot be encoded as JSON: {error}")
        first = self._ledger.merges.first_of(identity, file, row.line)
        if first is not None:
            same = f" and {_key_text(key)}" if key else "; --edge-key distinguishes parallel edges"
            why = f"has a {row.label} edge with the same ends{same}"
            return repeated(file, row.line, first, why)
        return {**merge, "key": key} if key else merge

    def _end(self, name: Key) -> str | dict[str, Any] | None:
        """Resolve an edge's end: a node of these files, or one in the database, by CID or, with
        ``:START_ID(Person)``, by the unique key of a Person.
        """
        space, text = name
        columns = self._node_keys.get(space, ())
        if len(columns) != 1 or self._ledger.names.is_claimed(name):
            return self._ledger.names.cid_of(name)
        (column,) = columns
        return {"label": space, "key": {column.name: value_of(column, text, "")}}


def _values(columns: Sequence[Column], properties: Mapping[str, Any]) -> dict[str, Any]:
    return {str(column.name): properties.get(str(column.name)) for column in columns}


def _others(properties: Mapping[str, Any], key: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in properties.items() if name not in key}


def _missing(line: int, key: Mapping[str, Any]) -> RowError:
    names = ", ".join(name for name, value in key.items() if value is None)
    why = f"the key {names} is empty" if names else "the key is a list that contains null"
    return RowError(line, "missing_key", why)


def _key_text(key: Mapping[str, Any]) -> str:
    return ", ".join(f"{name} {value!r:.80}" for name, value in key.items())


def _identity(facts: list[Any], more: bytes = b"") -> bytes:
    return sha256(orjson.dumps(facts) + more).digest()[:_IDENTITY_BYTES]
