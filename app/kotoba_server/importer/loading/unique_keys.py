"""Merge keys for ``import --update``: finds or declares the unique index of each node label."""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api
from kotoba_server.connection.database import program
from kotoba_server.importer.model.columns import Column
from kotoba_server.importer.model.notations import Notation
from kotoba_server.importer.model.rows import EdgeRow, NodeRow
from kotoba_server.importer.planning.derived import Input, file_of, first_rows
from kotoba_server.importer.planning.merge_keys import Keys
from kotoba_server.importer.planning.missing_nodes import MissingNodes
from kotoba_server.importer.planning.precedents import KEY_KINDS, precedent_in
from kotoba_server.importer.resume.graph_checks import GraphChecks, other_types

__all__ = ["find_keys", "known_keys"]

_POLL_S: Final = 0.2
_TOLD_AFTER_S: Final = 5.0
"""Progress is reported only after this; most indexes are built sooner."""


async def find_keys(
    api: Api,
    sources: Sequence[Input],
    chosen: Keys,
    *,
    patience_s: float,
    waiting: Callable[[str], None],
) -> dict[str, Sequence[Column]]:
    """Return the key properties of each label that has a unique index.

    Missing indexes for ``chosen`` keys are declared. Waits until all that the files need are ready,
    and reports progress to ``waiting``. Raises CommandFailed if one is missing or cannot be built.
    """
    indexes = await _unique_indexes(api)
    keys = _keys_of(indexes, chosen)
    needed = set(chosen)
    samples: list[tuple[Input, str, list[NodeRow]]] = []
    for source in (source for source in sources if source.kind == "nodes"):
        if rows := [row for row in first_rows(source) if isinstance(row, NodeRow)]:
            label = _label_with_key(source, rows[0], keys, indexes)
            is_uniform = isinstance(source, MissingNodes) or file_of(source).format == "csv"
            if is_uniform or not _is_declared(indexes, label, keys[label]):
                _check_columns(source, rows[0], label, keys[label])
            needed.add(label)
            samples.append((source, label, rows))
    for label in sorted(needed):
        names = _names(keys[label])
        if not _is_declared(indexes, label, keys[label]):
            body = {"label": label, "properties": names, "unique": True}
            await api.request("POST", "/v1/indexes", body=body)
        await _ready(api, label, names, patience_s, waiting)
    for source, label, rows in samples:
        if len(keys[label]) == 1:
            await _check_key_type(api, source, label, str(keys[label][0].name), rows)
    for label in _spaces_of_ends(sources) & keys.keys():
        if len(keys[label]) == 1 and keys[label][0].kind is None:
            coming = [row for _, own, rows in samples if own == label for row in rows]
            notation = Notation(decimal=file_of(sources[0]).options.decimal)
            key = replace(keys[label][0], notation=notation)
            keys[label] = [await _with_stored_type(api, label, key, coming)]
    return keys


async def known_keys(api: Api, chosen: Keys) -> Keys:
    """Return the key of each label, without declaring or checking any."""
    return _keys_of(await _unique_indexes(api), chosen)


def _keys_of(indexes: Mapping[str, list[list[str]]], chosen: Keys) -> dict[str, Sequence[Column]]:
    declared = {
        label: [Column("property", name) for name in found[0]]
        for label, found in indexes.items()
        if len(found) == 1
    }
    return {**declared, **chosen}


def _spaces_of_ends(sources: Sequence[Input]) -> set[str]:
    rows = (row for source in sources if source.kind == "edges" for row in first_rows(source))
    return {end[0] for row in rows if isinstance(row, EdgeRow) for end in (row.source, row.target)}


async def _with_stored_type(api: Api, label: str, key: Column, coming: Sequence[NodeRow]) -> Column:
    """Read the ends of edges, which are text, as the type of the keys in the graph.

    If it has none, the nodes that are about to be written decide.
    """
    name = str(key.name)
    stored = await GraphChecks(api).values_of("nodes", label, {name}) or {}
    values = stored.get(name) or [row.properties.get(name) for row in coming]
    kind = KEY_KINDS.get(precedent_in(values, is_key=True))
    return replace(key, kind=kind, is_merge_key=True)


async def _check_key_type(
    api: Api, source: Input, label: str, name: str, rows: Sequence[NodeRow]
) -> None:
    """Refuse keys that the graph has only with another type, since ``7`` does not match ``'7'``
    and every row would become a second node.
    """

    async def found(values: Iterable[Any]) -> list[Any]:
        cids = [{"label": label, "key": {name: value}} for value in values]
        if not cids:
            return []
        body = {"query": {"kind": "get", "cids": cids}}
        nodes = (await api.request("POST", "/v1/query", body=body)).json()["rows"]
        return [node["properties"][name] for node in nodes]

    others = await found(one for row in rows for one in other_types(row.properties.get(name)))
    if others and not await found(one for other in others for one in other_types(other)):
        kind = "string" if isinstance(others[0], str) else "int"
        raise _refused(
            source,
            f"the graph stores {label}.{name} as {kind}, such as {others[0]!r}, and this file does "
            f"not, so its rows would become new nodes; import the column as {kind}",
        )


def _names(columns: Sequence[Column]) -> list[str]:
    """Return the property names in the order in which the database lists them."""
    return sorted(str(column.name) for column in columns)


def _is_declared(
    indexes: Mapping[str, list[list[str]]], label: str, columns: Sequence[Column]
) -> bool:
    return _names(columns) in indexes.get(label, ())


async def _unique_indexes(api: Api) -> dict[str, list[list[str]]]:
    found: dict[str, list[list[str]]] = {}
    for index in await _indexes(api):
        if index["unique"] and index["state"] != "dropping":
            found.setdefault(index["label"], []).append(index["properties"])
    return found


async def _indexes(api: Api) -> list[dict[str, Any]]:
    answer = await api.request("GET", "/v1/indexes")
    indexes: list[dict[str, Any]] = answer.json()["indexes"]
    return [one for one in indexes if not one["for_relationships"]]


def _label_with_key(
    source: Input, row: NodeRow, keys: Keys, indexes: Mapping[str, list[list[str]]]
) -> str:
    for label in row.labels:
        if label in keys:
            return label
    if not row.labels:
        option = (
            "--missing-label LABEL" if isinstance(source, MissingNodes) else "--nodes LABEL=FILE"
        )
        raise _refused(
            source, f"--update matches nodes by label, and these have none; use {option}"
        )
    for label in row.labels:
        if label in indexes:
            several = " or ".join(
                f"--node-key {label}={','.join(names)}" for names in indexes[label]
            )
            raise _refused(source, f"{label} has several unique indexes; add {several}")
    label, name = row.labels[0], _likely_key(row)
    raise _refused(
        source,
        f"--update needs a unique key for {label}; if that is {name}, add --node-key "
        f"{label}={name}",
    )


def _check_columns(source: Input, row: NodeRow, label: str, columns: Sequence[Column]) -> None:
    """Check that the row has the key, so that a typo does not declare an index."""
    missing = [str(column.name) for column in columns if column.name not in row.properties]
    if missing:
        raise _refused(
            source,
            f"line {row.line} has no {', '.join(missing)}, which is the key of {label}",
        )


def _likely_key(row: NodeRow) -> str:
    """Guess the key: the property that equals the node's name, or else the first."""
    own_id = None if row.key is None else row.key[1]
    names = [name for name, value in row.properties.items() if str(value) == own_id]
    return next(iter(names or row.properties), "PROPERTY")


def _refused(source: Input, why: str) -> CommandFailed:
    return CommandFailed(f"{file_of(source).path}: {why}", exit_code=2)


async def _ready(
    api: Api,
    label: str,
    names: Sequence[str],
    patience_s: float,
    waiting: Callable[[str], None],
) -> None:
    """Wait until the index is ready, which merges require. Give up after ``patience_s`` without
    progress.
    """
    subject = f"the unique index on {label}.{','.join(names)}"
    drop = f"{program()} indexes drop --unique {label} {' '.join(names)}"
    done = 0
    began = moved_at = time.monotonic()
    while True:
        index = await _find(api, label, names)
        if index is None:
            raise CommandFailed(f"{subject} was dropped during the import")
        if index["state"] == "ready":
            return
        if index["state"] == "conflicted":
            duplicates = "; ".join(" and ".join(pair) for pair in index["twins"])
            raise CommandFailed(
                f"{subject} cannot be built while nodes have the same value ({duplicates}); "
                f"correct them, or drop the index: {drop}"
            )
        if index["partitions_done"] > done:
            done, moved_at = index["partitions_done"], time.monotonic()
        state = f"{subject} is {index['state']}, {done} of {index['partition_count']} partitions"
        if time.monotonic() - moved_at > patience_s:
            raise CommandFailed(f"gave up: {state}; run the same command to resume")
        if time.monotonic() - began > _TOLD_AFTER_S:
            waiting(state)
        await asyncio.sleep(_POLL_S)


async def _find(api: Api, label: str, names: Sequence[str]) -> dict[str, Any] | None:
    for index in await _indexes(api):
        if index["unique"] and (index["label"], index["properties"]) == (label, names):
            return index
    return None
