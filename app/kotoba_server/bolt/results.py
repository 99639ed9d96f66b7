"""Open Bolt results: the rows that a client has not pulled yet, and their RECORD messages."""

import struct
from collections.abc import Callable, Sequence
from itertools import chain, repeat
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from msgspec.structs import replace

from cluster_core.common.reports.activity import DATABASE
from cluster_core.common.resources.memory import Reservation
from cluster_core.common.resources.tenants import Owner
from kotoba_server.bolt.framing import CHUNK_BYTES_MAX, chunked
from kotoba_server.bolt.messages import RECORD_HEAD
from kotoba_server.bolt.packstream import list_head, pack_scalars
from kotoba_server.gateway.rendering.row_chunks import Column

if TYPE_CHECKING:
    from cluster_core.cypher.errors import CypherError
    from cluster_core.cypher.notifications import Notification
    from cluster_core.cypher.statements import CypherResult
    from kotoba_server.gateway.parsing.parameter_memory import Allocation

__all__ = ["FailedResult", "OpenResult", "scalar_records"]

_CHUNK_SIZE: Final = struct.Struct(">H")
_RESULT_BYTES: Final = 2 << 10
_PLAN_BYTES: Final = 32 << 10


class OpenResult:
    """A cursor over a result, or over the current ``part`` of a streamed result.

    ``bookmark`` and ``database`` go into the summary. A statement in a transaction has no bookmark.
    ``allocation`` is the memory of its parameters.
    """

    def __init__(
        self,
        part: CypherResult,
        bookmark: str | None = None,
        allocation: Allocation | None = None,
        database: str = DATABASE,
    ) -> None:
        self.database: Final = database
        self._allocation = allocation
        self.part = part
        self.notifications = part.notifications
        self.has_rows = bool(part.rows)
        """True if any part so far had a row."""
        self.bookmark: Final = bookmark
        self._taken = 0
        self._is_computing = False
        self.is_preempted = False
        """True once the rows have been dropped, because another tenant needed their memory."""
        self.abort: Callable[[], None] | None = None
        """Set while rows are being sent. Only closing the connection frees those."""
        self.unreserved_bytes: Final = (
            (_RESULT_BYTES if part.plan is None else _PLAN_BYTES)
            + sum(map(len, part.columns))
            + (2 * part.size_bytes if part.memory is None else 0)
        )
        """The memory that is too small for a reservation of its own."""
        self._own(part.memory)
        self._own(allocation.reservation if allocation else None)

    def _own(self, memory: Reservation | None) -> None:
        if memory is not None:
            memory.owner = Owner(memory.owner.tenant, self.preempt)

    def preempt(self) -> bool:
        if self._is_computing:
            return False
        self.close()
        self.part, self._taken = replace(self.part, rows=[], rest=None), 0
        self.is_preempted = True
        if self.abort is not None:
            self.abort()
        return True

    @property
    def needs_part(self) -> bool:
        """True if further rows exist, but :meth:`next_part` must compute them first."""
        return self._taken == len(self.part.rows) and self.part.rest is not None

    @property
    def is_exhausted(self) -> bool:
        return self._taken == len(self.part.rows) and self.part.rest is None

    def notify(self, notifications: Sequence[Notification]) -> None:
        """Add those of ``notifications`` that the summary does not have yet."""
        if added := [one for one in notifications if one not in self.notifications]:
            self.notifications = [*self.notifications, *added]

    def take(self, count: int) -> Sequence[Sequence[Any]]:
        """Return up to ``count`` rows of the current part; with -1, all that are left of it."""
        rows = self.part.rows[self._taken : None if count == -1 else self._taken + count]
        self._taken += len(rows)
        return rows

    async def next_part(self) -> None:
        assert self.part.rest is not None
        self._release_rows()
        self._is_computing = True  # after an error, the result is closed
        self.part, self._taken = await self.part.rest.next(), 0
        self._is_computing = False
        self.has_rows |= bool(self.part.rows)
        self.notifications = self.part.notifications_after(self.notifications)
        self._own(self.part.memory)

    def _release_rows(self) -> None:
        if (memory := self.part.memory) is not None:
            memory.release()
            memory.owner = Owner()  # it refers back to this object
            self.part, self._taken = replace(self.part, rows=[], memory=None), 0

    def close(self) -> None:
        self._release_rows()
        if self._allocation is not None:
            self._allocation.close()
            self._allocation = None
        if self.part.rest is not None:
            self.part.rest.close()


class FailedResult(NamedTuple):
    """The result of a read that has failed at run time.

    Neo4j evaluates a read only when its rows are pulled, so programs expect the error then.
    """

    error: CypherError
    unreserved_bytes: int = 0

    def close(self) -> None:
        """Do nothing: the statement has ended, and so has its transaction."""


def scalar_records(columns: list[Column], count: int) -> bytes:
    """Encode ``count`` rows of scalars as chunked RECORD messages."""
    heads = repeat(RECORD_HEAD + list_head(len(columns)), count)
    packed = [pack_scalars(column.values, column.types) for column in columns]
    records = list(map(b"".join, zip(heads, *packed, strict=True)))
    sizes = list(map(len, records))
    if max(sizes) > CHUNK_BYTES_MAX:
        return b"".join(map(chunked, records))
    framed = zip(map(_CHUNK_SIZE.pack, sizes), records, repeat(b"\0\0"))
    return b"".join(chain.from_iterable(framed))
