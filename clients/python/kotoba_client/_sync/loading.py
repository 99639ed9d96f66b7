# Written by `make clients` from _async/loading.py; do not edit.

"""Loads the rows of a data frame as nodes or edges, in batches.

A batch of creations covers a fixed range of rows, and its idempotency key is that of the load plus
the start of that range. So a repeated load replays a batch or is refused, and never writes a row
twice.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from contextlib import suppress
from hashlib import sha256
from time import monotonic
from typing import Any, Final, Protocol

from kotoba_client._sync.batch_writes import BatchWriter
from kotoba_client._sync.connection import Connection
from kotoba_client._sync.world import sleep
from kotoba_client.array_values import Frame
from kotoba_client.conditions import Condition, prop
from kotoba_client.errors import IdempotencyKeyReused, InvalidRequest, KotobaError
from kotoba_client.load_results import LoadIncomplete, LoadResult
from kotoba_client.models import Index, Node
from kotoba_client.routing import new_key
from kotoba_client.row_batches import End, NodeKey, batches_of, by_column, comparable
from kotoba_client.row_operations import EdgeRows, NodeRows

__all__ = ["ensure_unique_index", "find_ends", "load"]

LOOKUP_KEYS: Final = 1_000
POLL_S: Final = 0.1


class _Client(Protocol):
    """The methods of the client that prepare a load."""

    def indexes(self) -> list[Index]: ...
    def create_index(self, label: str, *properties: str, unique: bool) -> Index: ...
    def drop_index(self, label: str, *properties: str, unique: bool) -> None: ...
    def find_nodes(self, labels: str, *, where: Condition) -> Iterable[Node]: ...


def load(
    connection: Connection,
    frame: Frame,
    rows: NodeRows | EdgeRows,
    report: Callable[[int], object],
    idempotency_key: str | None,
    timeout_s: float,
    *,
    key: Sequence[str],
    ends: Sequence[End] = (),
) -> LoadResult:
    """Write all rows, and ``report`` their number. Raises LoadIncomplete at the end if some failed.

    One batch is written at a time. Concurrent statements would wait for each other's locks.
    """
    load_key = idempotency_key or new_key()
    prefix = sha256(load_key.encode()).hexdigest()[:32]
    writer = BatchWriter(connection, rows, prefix, timeout_s)
    # A batch of edges with the same sources reads fewer nodes.
    order = by_column(frame, ends[0].column) if ends and len(frame) else None
    batches = batches_of(frame, order, ends=ends, key=key if rows.is_upsert else None)
    result = writer.result
    try:
        for batch in batches:
            writer.write(batch)
            report(result.created + result.updated + len(result.failures))
    except IdempotencyKeyReused:
        raise
    except BaseException as error:  # also an interrupt in a notebook
        if isinstance(error, KotobaError):
            error.retry_with = load_key
        error.add_note(f"To finish the load, repeat the call with idempotency_key={load_key!r}.")
        raise
    if result.failures:
        result.failures.sort()
        raise LoadIncomplete(result)
    return result


def ensure_unique_index(client: _Client, label: str, key: Sequence[str], timeout_s: float) -> None:
    """Create the index that upserts need, and wait as long as its build makes progress."""
    name = f"the unique index on {label}({', '.join(key)})"
    is_ours = False
    reached, deadline = None, 0.0
    while True:
        index = next((one for one in _indexes(client, label, key) if one.unique), None)
        if index is None:
            index, is_ours = client.create_index(label, *key, unique=True), True
        if index.state == "ready":
            return
        if index.state == "conflicted":
            if is_ours:
                client.drop_index(label, *key, unique=True)
            pairs = "; ".join(" and ".join(pair) for pair in index.twins[:3])
            raise KotobaError(f"{name} cannot be built, because nodes share a key: {pairs}")
        if reached != (reached := (index.partitions_done, index.population_percent)):
            deadline = monotonic() + timeout_s
        elif monotonic() > deadline:
            raise KotobaError(f"{name} is still {index.state}; no row was written")
        sleep(POLL_S)


def _indexes(client: _Client, label: str, properties: Sequence[str]) -> list[Index]:
    return [
        index
        for index in client.indexes()
        if (index.label, sorted(index.properties)) == (label, sorted(properties))
        and index.kind in (None, "range", "key")
        and not index.for_relationships
    ]


def find_ends(
    client: _Client, frame: Frame, columns: Sequence[tuple[str, NodeKey | None]]
) -> list[End]:
    """Find the nodes that ``columns`` name: through an index, or else in one scan per key."""
    wanted: dict[NodeKey, dict[Hashable, Any]] = defaultdict(dict)
    for column, key in columns:
        if key is not None and len(frame):
            values = frame.column(column)
            wanted[key] |= {comparable(value): value for value in values if value is not None}
    found = {key: _cids(client, key, values) for key, values in wanted.items()}
    return [End(column, key, found.get(key, {}) if key else {}) for column, key in columns]


def _cids(client: _Client, key: NodeKey, wanted: dict[Hashable, Any]) -> dict[Hashable, list[str]]:
    label, name = key

    def found(conditions: Iterable[Condition]) -> dict[Hashable, list[str]]:
        cids: dict[Hashable, list[str]] = defaultdict(list)
        for condition in conditions:
            for node in client.find_nodes(label, where=condition):
                if (value := comparable(node[name])) in wanted:
                    cids[value].append(node.cid)
        return cids

    if any(index.state == "ready" for index in _indexes(client, label, [name])):
        values = list(wanted.values())
        starts = range(0, len(values), LOOKUP_KEYS)
        with suppress(InvalidRequest, TypeError, ValueError):  # a list, or a value of a bad row
            return found(prop(name).is_in(values[at : at + LOOKUP_KEYS]) for at in starts)
    return found([prop(name).exists()])
