"""Statement history of an explicit transaction, for replaying it on a new snapshot.

If every statement returns the same result as before, the client would have sent the same
statements, so the replay may take the place of the original.

The history has each statement with its parameters, and a hash of its result. It counts against the
transaction's memory, and is dropped if the transaction needs the room.
"""

from collections.abc import Iterator, Mapping
from contextlib import aclosing
from hashlib import sha256
from typing import Final

from cluster_core.common.scheduling.deadlines import left_ms
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import in_chunks, in_slices
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.retry import run_once
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.streaming import parts_of
from cluster_core.coordinator.statements.results import are_scalars, encode_rows
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, scalars_weight, weight
from cluster_core.cypher.statements import CypherResult, Effects, Statement
from cluster_core.cypher.values import Datum
from cluster_core.errors import Conflict, RequestError, TooLarge
from cluster_core.graph.model.values import encode_message

__all__ = ["History", "ReplayDiffers"]

ENTRY_BYTES: Final = 1_024
"""The memory of one statement, besides its text and its parameters."""
ITEMS_PER_TURN: Final = 500
"""The rows, or the items of a list, that are encoded or weighed at once."""
BYTES_PER_TURN: Final = 32 << 10
"""So much of a result is hashed between yields."""

_NO_EFFECTS: Final = Effects()


class ReplayDiffers(Conflict):
    """A statement has another result on the new snapshot."""

    def __init__(self, number: int) -> None:
        super().__init__(
            "a concurrent transaction changed data that this one had read, and its statement "
            f"{number} would now have another result; try again"
        )


class Observation:
    """A hash of one result, as far as its client has received it."""

    def __init__(self) -> None:
        self.row_count = 0
        self.is_complete = self.has_written = False
        self.elapsed_ms = 0.0
        self._hash = sha256()

    async def add(self, part: CypherResult, *, is_last: bool, rows_max: int | None = None) -> None:
        rows = part.rows if rows_max is None else part.rows[: rows_max - self.row_count]
        if part.size_bytes >= ITEMS_PER_TURN * ITEM_BYTES:
            await self._add_in_steps(rows)
        elif rows:
            self._hash.update(b"".join(encode_rows(rows)))
        self.row_count, self.elapsed_ms = self.row_count + len(rows), part.elapsed_ms
        if is_last:
            self.is_complete, self.has_written = True, part.operations != _NO_EFFECTS
            summary = part.columns, part.effects, part.operations
            self._hash.update(encode_message(summary))

    async def _add_in_steps(self, rows: list[list[Datum]]) -> None:
        unpaused_bytes = 0
        for piece in _pieces(rows):
            self._hash.update(piece)
            if (unpaused_bytes := unpaused_bytes + len(piece)) > BYTES_PER_TURN:
                unpaused_bytes = 0
                await give_way()

    def equals(self, other: Observation) -> bool:
        return self._hash.digest() == other._hash.digest()


class History:
    """The statements of one transaction, each with what its client has observed."""

    def __init__(self) -> None:
        self.is_intact = True
        """False once no replay is possible."""
        self._entries: list[tuple[Statement, Observation, bool]] = []
        """The flag marks a result that was streamed."""
        self._size_bytes = 0

    @property
    def is_empty(self) -> bool:
        return not self._entries

    def may_replay(self, deadline: float) -> bool:
        """Return False also if the statements took longer than the time that is left."""
        elapsed_ms = sum(observed.elapsed_ms for _, observed, _ in self._entries)
        return self.is_intact and elapsed_ms <= left_ms(deadline)

    def followed_by(self, current: Statement) -> list[Statement]:
        return [*(statement for statement, _, _ in self._entries), current]

    def writes(self) -> list[Statement]:
        """Return the statements that have created, assigned or deleted something."""
        return [statement for statement, observed, _ in self._entries if observed.has_written]

    def drop(self) -> None:
        self.is_intact, self._entries, self._size_bytes = False, [], 0

    async def keep(
        self, statement: Statement, result: CypherResult, store: SnapshotStore
    ) -> Observation | None:
        """Add a statement that has run on ``store``. The caller adds further parts of its result.

        A statement that cannot be repeated ends the history. The replay of one that has read a
        file, for example, could commit other content with the same result.
        """
        if statement.program.access == "schema" or not self.is_intact:
            return None
        if (size := scalars_weight([*statement.parameters.values()])) is None:
            size = await _size_of(statement.parameters)
        if size is None or not store.is_repeatable:
            self.drop()
            return None
        observed, is_streamed = Observation(), result.rest is not None
        await observed.add(result, is_last=not is_streamed)
        self._entries.append((statement, observed, is_streamed))
        self._size_bytes += (size := size + ENTRY_BYTES + len(statement.text))
        store.account.add_expendable(size, self.drop)
        return observed

    async def replay(self, context: StatementContext, store: SnapshotStore) -> None:
        """Run the statements on the new ``store``. Raises ReplayDiffers."""
        if not self.is_intact:
            raise ReplayDiffers(1)
        store.activity = None  # TERMINATE must not run twice
        entries = self._entries
        store.account.add_expendable(self._size_bytes, self.drop)
        for number, (statement, observed, is_streamed) in enumerate(entries, 1):
            store.snapshot_reader.begin(store.snapshot_reader.deadline)
            again = Observation()
            try:
                if is_streamed:
                    await _replay_stream(context, statement, store, observed, again)
                else:
                    await again.add(await run_once(context, statement, store), is_last=True)
            except RequestError:
                raise ReplayDiffers(number) from None
            if not again.equals(observed):
                raise ReplayDiffers(number)


def _pieces(rows: list[list[Datum]]) -> Iterator[bytes]:
    """Encode ``rows`` in short steps. Equal rows give equal bytes, whatever rows are near them."""
    for chunk in in_chunks(rows, ITEMS_PER_TURN) if len(rows) > ITEMS_PER_TURN else (rows,):
        if are_scalars(chunk):
            yield from map(encode_message, chunk)
            continue
        for row in chunk:
            if not any(map(_is_long, row)):
                yield from encode_rows([row])
                continue
            for value in row:
                items = value if _is_long(value) else [value]
                yield encode_message([_is_long(value), len(items)])
                for items_chunk in in_chunks(items, ITEMS_PER_TURN):
                    yield from encode_rows([items_chunk])


def _is_long(value: Datum) -> bool:
    return type(value) is list and len(value) > ITEMS_PER_TURN


async def _replay_stream(
    context: StatementContext,
    statement: Statement,
    store: SnapshotStore,
    observed: Observation,
    again: Observation,
) -> None:
    """Read as far as the client has. The parts need not end at the same rows."""
    rows_max = None if observed.is_complete else observed.row_count
    async with aclosing(parts_of(context, statement, store)) as parts:
        async for part, is_last in parts:
            await again.add(part, is_last=is_last and observed.is_complete, rows_max=rows_max)
            if again.row_count == rows_max or again.row_count > observed.row_count:
                return


async def _size_of(parameters: Mapping[str, Datum]) -> int | None:
    """Return their memory, or None if it exceeds what one value may have."""
    size = 0
    try:
        for value in parameters.values():
            if type(value) is list and len(value) > ITEMS_PER_TURN:
                size += sum([weight(items) async for items in in_slices(value, ITEMS_PER_TURN)])
            else:
                size += weight(value)
    except TooLarge:
        return None
    return size
