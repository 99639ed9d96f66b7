"""Loads the rows of a data frame as nodes or edges, in batches.

A batch of creations covers a fixed range of rows, and its idempotency key is that of the load plus
its first row. So a repeated load replays a batch or is refused, and never writes a row twice.
Upserts need no key.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterable, Hashable, Iterator, Sequence
from contextlib import aclosing
from hashlib import sha256
from time import monotonic
from typing import Any, Final, NamedTuple, Protocol

from kotoba_client._async.bulk import BATCH_BYTES, Outcome, write_batch
from kotoba_client._async.connection import AsyncConnection
from kotoba_client._async.world import each, in_order, sleep
from kotoba_client.array_values import Frame
from kotoba_client.conditions import Condition, prop
from kotoba_client.errors import IdempotencyKeyReused, KotobaError, ProblemError, RetryError
from kotoba_client.load_results import LoadIncomplete, LoadResult, RowFailure
from kotoba_client.models import Index, Node
from kotoba_client.progress import Progress, reporting
from kotoba_client.routing import new_key
from kotoba_client.row_operations import EdgeRows, End, NodeKey, NodeRows, comparable
from kotoba_client.values import to_json

__all__ = ["ensure_unique_index", "find_ends", "load"]

BATCH_ROWS: Final = 1_000
BATCHES_IN_FLIGHT: Final = 4
LOOKUP_KEYS: Final = 1_000
POLL_S: Final = 0.1


class _Client(Protocol):
    """The methods of the client that prepare a load."""

    async def indexes(self) -> list[Index]: ...
    async def create_index(self, label: str, *properties: str, unique: bool) -> Index: ...
    async def drop_index(self, label: str, *properties: str, unique: bool) -> None: ...
    def find_nodes(self, labels: str, *, where: Condition) -> AsyncIterable[Node]: ...


class _Batch(NamedTuple):
    start: int
    lines: dict[int, bytes]
    """The encoded operation of each row."""
    failures: list[RowFailure]


async def load(
    connection: AsyncConnection,
    frame: Frame,
    rows: NodeRows | EdgeRows,
    subject: str,
    progress: Progress,
    idempotency_key: str | None,
    timeout_s: float,
) -> LoadResult:
    """Write all rows. Raises LoadIncomplete at the end if some failed."""
    load_key = idempotency_key or new_key()
    prefix = sha256(load_key.encode()).hexdigest()[:32]

    async def write(batch: _Batch) -> list[tuple[_Batch, list[Outcome]]]:
        if not batch.lines:
            return [(batch, [])]
        key = None if rows.is_upsert else f"{prefix}-{batch.start}"
        outcomes = await write_batch(connection, b"\n".join(batch.lines.values()), timeout_s, key)
        for outcome in outcomes:
            if isinstance(outcome, RetryError):  # the cluster's fault, not the row's
                raise outcome
        return [(batch, outcomes)]

    result = LoadResult()
    try:
        with reporting(progress, subject) as report:
            batches = each(_batches(frame, rows))
            async with aclosing(in_order(write, batches, BATCHES_IN_FLIGHT)) as written:
                async for batch, outcomes in written:
                    _count(result, batch, outcomes)
                    report(result.created + result.updated + len(result.failures), len(frame))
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


def _batches(frame: Frame, rows: NodeRows | EdgeRows) -> Iterator[_Batch]:
    for start in range(0, len(frame), BATCH_ROWS):
        batch, size = _Batch(start, {}, []), 0
        for position, row in enumerate(frame.rows(start, start + BATCH_ROWS), start):
            try:
                line = to_json(rows.operation(position, row))
                if len(line) > BATCH_BYTES:
                    raise ValueError(f"the row is larger than {BATCH_BYTES >> 20} MiB")
            except (TypeError, ValueError) as error:
                batch.failures.append(RowFailure(position, str(error)))
                continue
            if size + len(line) > BATCH_BYTES:
                yield batch
                batch, size = _Batch(position, {}, []), 0
            batch.lines[position] = line
            size += len(line) + 1
        yield batch


def _count(result: LoadResult, batch: _Batch, outcomes: Sequence[Outcome]) -> None:
    result.failures += batch.failures
    for position, outcome in zip(batch.lines, outcomes, strict=True):
        if isinstance(outcome, ProblemError):
            result.failures.append(RowFailure(position, str(outcome)))
        elif outcome.created is False:
            result.updated += 1
        else:
            result.created += 1


async def ensure_unique_index(
    client: _Client, label: str, key: Sequence[str], timeout_s: float
) -> None:
    """Create the index that upserts need, and wait as long as its build makes progress."""
    name = f"the unique index on {label}({', '.join(key)})"
    is_ours = False
    reached, deadline = None, 0.0
    while True:
        index = next((one for one in await _indexes(client, label, key) if one.unique), None)
        if index is None:
            index, is_ours = await client.create_index(label, *key, unique=True), True
        if index.state == "ready":
            return
        if index.state == "conflicted":
            if is_ours:
                await client.drop_index(label, *key, unique=True)
            pairs = "; ".join(" and ".join(pair) for pair in index.twins[:3])
            raise KotobaError(f"{name} cannot be built, because nodes share a key: {pairs}")
        if reached != (reached := (index.partitions_done, index.population_percent)):
            deadline = monotonic() + timeout_s
        elif monotonic() > deadline:
            raise KotobaError(f"{name} is still {index.state}; no row was written")
        await sleep(POLL_S)


async def _indexes(client: _Client, label: str, properties: Sequence[str]) -> list[Index]:
    return [
        index
        for index in await client.indexes()
        if (index.label, sorted(index.properties)) == (label, sorted(properties))
        and index.kind in (None, "range", "key")
        and not index.for_relationships
    ]


async def find_ends(
    client: _Client, frame: Frame, columns: Sequence[tuple[str, NodeKey | None]]
) -> list[End]:
    """Find the nodes that ``columns`` name: through an index, or else in one scan per key."""
    wanted: dict[NodeKey, dict[Hashable, Any]] = defaultdict(dict)
    for column, key in columns:
        if key is not None:
            values = frame.column(column)
            wanted[key] |= {comparable(value): value for value in values if value is not None}
    found = {key: await _cids(client, key, values) for key, values in wanted.items()}
    return [End(column, key, found[key] if key else {}) for column, key in columns]


async def _cids(
    client: _Client, key: NodeKey, wanted: dict[Hashable, Any]
) -> dict[Hashable, list[str]]:
    label, name = key
    if any(index.state == "ready" for index in await _indexes(client, label, [name])):
        values = list(wanted.values())
        starts = range(0, len(values), LOOKUP_KEYS)
        conditions = [prop(name).is_in(values[at : at + LOOKUP_KEYS]) for at in starts]
    else:
        conditions = [prop(name).exists()]
    cids: dict[Hashable, list[str]] = defaultdict(list)
    for condition in conditions:
        async for node in client.find_nodes(label, where=condition):
            if (value := comparable(node[name])) in wanted:
                cids[value].append(node.cid)
    return cids
