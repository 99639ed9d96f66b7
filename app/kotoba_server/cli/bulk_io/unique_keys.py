"""Merge keys for ``import --update``: finds or declares the unique index of each node label."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from kotoba_server.cli.bulk_io.columns import Column
from kotoba_server.cli.bulk_io.merge_operations import Keys
from kotoba_server.cli.bulk_io.rows import NodeRow
from kotoba_server.cli.bulk_io.sources import Source
from kotoba_server.cli.connection.api import Api
from kotoba_server.command_errors import CommandFailed

__all__ = ["find_keys"]

_POLL_S: Final = 0.2
_TOLD_AFTER_S: Final = 5.0
"""Progress is reported only after this; most indexes are built sooner."""


async def find_keys(
    api: Api,
    sources: Sequence[Source],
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
    keys: dict[str, Sequence[Column]] = {
        label: [Column("property", name) for name in found[0]]
        for label, found in indexes.items()
        if len(found) == 1
    }
    keys |= chosen
    needed = set(chosen)
    for source in sources:
        row = _first_node(source) if source.kind == "nodes" else None
        if row is not None:
            label = _label_with_key(source, row, keys, indexes)
            if source.format == "csv" or not _is_declared(indexes, label, keys[label]):
                _check_columns(source, row, label, keys[label])
            needed.add(label)
    for label in sorted(needed):
        names = _names(keys[label])
        if not _is_declared(indexes, label, keys[label]):
            body = {"label": label, "properties": names, "unique": True}
            await api.request("POST", "/v1/indexes", body=body)
        await _ready(api, label, names, patience_s, waiting)
    return keys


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
    return [one for one in indexes if not one.get("for_relationships")]


def _first_node(source: Source) -> NodeRow | None:
    """Return the first node as a sample, to report file-wide problems before any write."""
    reading = source.rows()
    try:
        return next((row for row in reading if isinstance(row, NodeRow)), None)
    finally:
        reading.close()


def _label_with_key(
    source: Source, row: NodeRow, keys: Keys, indexes: Mapping[str, list[list[str]]]
) -> str:
    for label in row.labels:
        if label in keys:
            return label
    if not row.labels:
        raise _refused(source, "its nodes have no label; use --nodes LABEL=FILE")
    for label in row.labels:
        if label in indexes:
            several = " or ".join(
                f"--node-key {label}={','.join(names)}" for names in indexes[label]
            )
            raise _refused(source, f"{label} has several unique indexes; add {several}")
    label, name = row.labels[0], _likely_key(row)
    raise _refused(
        source,
        f"no unique index tells one {label} from another; if {name} does, add --node-key "
        f"{label}={name}, which declares it",
    )


def _check_columns(source: Source, row: NodeRow, label: str, columns: Sequence[Column]) -> None:
    """Check that the row has the key, so that a typo does not declare an index."""
    missing = [str(column.name) for column in columns if column.name not in row.properties]
    if missing:
        raise _refused(
            source,
            f"line {row.line} has no {', '.join(missing)}, which tells one {label} from another",
        )


def _likely_key(row: NodeRow) -> str:
    """Guess the key: the property that equals the node's name, or else the first."""
    called = None if row.key is None else row.key[1]
    names = [name for name, value in row.properties.items() if str(value) == called]
    return next(iter(names or row.properties), "PROPERTY")


def _refused(source: Source, why: str) -> CommandFailed:
    return CommandFailed(f"{source.path}: {why}", exit_code=2)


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
    told = f"the unique index on {label}.{','.join(names)}"
    drop = f"kotoba indexes drop --unique {label} {' '.join(names)}"
    done = 0
    began = moved_at = time.monotonic()
    while True:
        index = await _find(api, label, names)
        if index is None:
            raise CommandFailed(f"{told} was dropped meanwhile")
        if index["state"] == "ready":
            return
        if index["state"] == "conflicted":
            duplicates = "; ".join(" and ".join(pair) for pair in index["twins"])
            raise CommandFailed(
                f"{told} cannot be built while nodes have the same value ({duplicates}); tell them "
                f"apart, or take it back: {drop}"
            )
        if index["partitions_done"] > done:
            done, moved_at = index["partitions_done"], time.monotonic()
        far = f"{told} is {index['state']}, {done} of {index['partition_count']} partitions"
        if time.monotonic() - moved_at > patience_s:
            raise CommandFailed(f"gave up: {far}; the same command goes on")
        if time.monotonic() - began > _TOLD_AFTER_S:
            waiting(far)
        await asyncio.sleep(_POLL_S)


async def _find(api: Api, label: str, names: Sequence[str]) -> dict[str, Any] | None:
    for index in await _indexes(api):
        if index["unique"] and (index["label"], index["properties"]) == (label, names):
            return index
    return None
