"""History pins: named timestamps that hold back MVCC garbage collection beyond the retention.

The meta group stores one table of pins for all databases. A partition's leader obeys only its own
log, which has the lowest pin and the table's version (``replication/mvcc_gc.py``). Two rules apply:

1. A pin takes effect once every partition's log has it (:meth:`Pins.hold`), so that no leader can
   miss it. Leaders learn from their meta group replica that a pin has advanced or is gone.
2. A pin expires with its lease unless renewed. A pin older than the retention also expires as
   soon as a disk is full. A forgotten pin must not fill the disks.
"""

import asyncio
import logging
import re
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from cluster_core.catalog import journal
from cluster_core.catalog.database_table import DatabaseId, DatabaseInfo
from cluster_core.catalog.databases import Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import COUNTER_BITS, HybridClock, format_timestamp, rfc3339, wall_of
from cluster_core.common.reports.status import STANDBY_PIN_PREFIX, PinStatus
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp
from cluster_core.common.versioning.versions import V0_10_VECTORS_AND_UUIDS
from cluster_core.errors import (
    HistoryCollected,
    InvalidRequest,
    KotobaError,
    NotFound,
    OutcomeUnknown,
    RetryError,
    TooLarge,
)
from cluster_core.graph.model.values import invalid
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.mvcc_gc import Pinned, pin, pinned
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.replication.waiters import ignore_outcome
from cluster_core.replication.watches import Selection
from cluster_core.storage import keys

__all__ = [
    "LEASE_S_MAX",
    "OF_BACKUPS",
    "PINS_MAX",
    "PIN_NAME_PATTERN",
    "Pin",
    "PinTable",
    "Pins",
    "collected",
]

log = logging.getLogger("kotoba.backup")

PINS_MAX: Final = 64
"""The limit excludes pins of backups. The table is a single value and appears in every status."""

LEASE_S_MAX: Final = 366 * 86_400

TEMPORARY_LEASE_MS: Final = 30_000

PIN_NAME_PATTERN: Final = r"^[A-Za-z0-9_][A-Za-z0-9._-]{0,63}$"

OF_BACKUPS: Final = "backup-"
"""The name prefix of pins owned by backup jobs."""

_OPTIONAL: Final = ("export-", "column-cache-")
"""The name prefixes of pins whose owners go on without them. These count towards a limit of their
own, so that they never displace the pin of a clone, a standby or a user.
"""

_TABLE: Final = b"pins"


class Pin(msgspec.Struct, array_like=True, frozen=True):
    timestamp: Timestamp
    ends: Timestamp
    """The end of the lease."""
    cluster_version: int = 0
    """For a standby's pin, the newest version whose values the primary may store."""


class PinTable(msgspec.Struct, array_like=True, frozen=True):
    version: int = 0
    """Incremented when the lowest pin changes."""
    pins: dict[str, Pin] = {}

    @property
    def pinned(self) -> Pinned:
        """The part of the table that partitions store."""
        floor = min((one.timestamp for one in self.pins.values()), default=None)
        return Pinned(self.version, floor)

    @property
    def outdated_standby(self) -> str | None:
        """The name of the pin of a standby that may not know vectors and UUIDs."""
        for name, one in self.pins.items():
            is_outdated = one.cluster_version < V0_10_VECTORS_AND_UUIDS
            if is_outdated and name.startswith(STANDBY_PIN_PREFIX):
                return name
        return None


class _PinRequest(msgspec.Struct, array_like=True, frozen=True):
    name: Annotated[str, Meta(pattern=PIN_NAME_PATTERN)]
    timestamp: Timestamp | None
    lease_ms: Annotated[int, Meta(ge=1, le=LEASE_S_MAX * 1000)]
    cluster_version: int = 0


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_table: Final = msgspec.msgpack.Decoder(PinTable).decode

_PUT: Final = Method("pins.put", _PinRequest, PinTable)
_REMOVE: Final = Method("pins.remove", str, PinTable)
_LIST: Final = Method("pins.table", EMPTY, PinTable)
_HOLD: Final = Method("pins.hold", tuple[GroupId, Pinned], Codec.unsigned(8))


class Pins:
    """Manages pins and sends them to partitions. ``is_full()`` is true if any disk is full."""

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        clock: HybridClock,
        config: ClusterConfig,
        cluster_id: str,
        databases: Databases,
        is_full: Callable[[], bool],
    ) -> None:
        self._meta = meta
        self._router = router
        self._clock = clock
        self._config = config
        self._cluster = cluster_id
        self._databases = databases
        self._is_full = is_full
        self.release_rules: Final[list[Callable[[str, Evaluation], bool]]] = []
        """Each is true for the name of a pin whose owner needs it no more, which then ends."""
        self._lowest = Pinned()
        """The applied lowest pin, as of the last :meth:`look`."""
        self._are_standbys_current = False
        """As of the last :meth:`look`. It saves each request a read of the table."""
        router.value_gate.outdated_standby = self._outdated_standby
        self._outdated = Selection(router.host.watch(), self._needs_look)
        meta.serve(_PUT, self._serve_put)
        meta.serve(_REMOVE, self._serve_remove)
        meta.serve(_LIST, self._serve_table)
        router.rpc.serve(_HOLD, self._serve_hold)

    # Administrative requests.

    async def put(
        self,
        name: str,
        timestamp: Timestamp | None,
        lease_s: int | None,
        deadline: float,
        cluster_version: int = 0,
    ) -> PinStatus:
        """Create a pin at ``timestamp`` (default: now), or advance and renew an existing one.

        Returns once it is in effect. Raises InvalidRequest, TooLarge and HistoryCollected.
        """
        if not re.fullmatch(PIN_NAME_PATTERN, name) or name.startswith(OF_BACKUPS):
            why = f"must be 1 to 64 letters, digits, . _ or -, and not begin with {OF_BACKUPS}"
            raise invalid([{"where": "name", "why": why}])
        if lease_s is not None and not 1 <= lease_s <= LEASE_S_MAX:
            raise invalid([{"where": "lease_s", "why": f"must be 1 to {LEASE_S_MAX}"}])
        lease_ms = self._config.backup.lease_ms if lease_s is None else lease_s * 1000
        wish = _PinRequest(name, timestamp, lease_ms, cluster_version)
        table = await self._meta.ask(_PUT, wish, deadline)
        try:
            kept_since = self._collected_before(await self.hold(table, deadline))
        except RetryError as error:
            raise OutcomeUnknown(f"not every partition has the pin yet: {error.detail}") from None
        if table.pins[name].timestamp < kept_since:
            with suppress(NotFound):  # its lease may have ended meanwhile
                await self.remove(name, deadline)
            raise collected(kept_since)
        return self._status(name, table.pins[name])

    def _collected_before(self, kept: dict[DatabaseId, Timestamp]) -> Timestamp:
        """Return the earliest time for a pin. A database that began later has lost nothing."""
        bounds = [kept.get(0, 0)]
        for database, kept_since in kept.items():
            info, mode = self._databases.by_id(database), self._meta.for_database(database).mode()
            if info is not None and kept_since > max(info.created_at, mode.begins):
                bounds.append(kept_since)
        return max(bounds)

    async def keep(
        self, name: str, timestamp: Timestamp | None, deadline: float, cluster_version: int = 0
    ) -> None:
        """Like :meth:`put`, but an existing pin moves only if ``timestamp`` is later."""
        current = self._applied().pins.get(name)
        timestamp = max(current.timestamp, timestamp or 0) if current else timestamp
        await self.put(name, timestamp, None, deadline, cluster_version)

    async def note_version(self, name: str, cluster_version: int, deadline: float) -> None:
        """Raise the version in a standby's pin, if there is one."""
        current = self._applied().pins.get(name)
        if current is not None and current.cluster_version < cluster_version:
            lease_ms = self._config.backup.lease_ms
            request = _PinRequest(name, current.timestamp, lease_ms, cluster_version)
            with suppress(InvalidRequest):  # the pin has just moved; the next request tries again
                await self._meta.ask(_PUT, request, deadline)

    def _outdated_standby(self) -> str | None:
        return None if self._are_standbys_current else self._applied().outdated_standby

    async def advance(
        self, name: str, timestamp: Timestamp, deadline: float, *, always_renews: bool
    ) -> bool:
        """Advance and renew a pin. Only ``always_renews`` extends the lease without progress.

        Returns False if there is no such pin. It is already in effect, so no partition is awaited.
        """
        current = self._applied().pins.get(name)
        if current is not None and (always_renews or current.timestamp < timestamp):
            request = _PinRequest(
                name, max(current.timestamp, timestamp), self._config.backup.lease_ms
            )
            await self._meta.ask(_PUT, request, deadline)
        return current is not None

    async def remove(self, name: str, deadline: float) -> PinStatus:
        """Raises NotFound."""
        before = await self._meta.ask(_REMOVE, name, deadline)
        return self._status(name, before.pins[name])

    async def all(self, deadline: float) -> list[PinStatus]:
        return self._statuses(await self._meta.ask(_LIST, None, deadline))

    def known(self) -> list[PinStatus]:
        """Return the pins in the local replica of the meta group, which may be stale."""
        return self._statuses(self._applied())

    def _applied(self) -> PinTable:
        replica = self._meta.replica
        return _table_in(None if replica is None else replica.state(_TABLE))

    def _statuses(self, table: PinTable) -> list[PinStatus]:
        return [self._status(name, one) for name, one in sorted(table.pins.items())]

    def _status(self, name: str, one: Pin) -> PinStatus:
        return PinStatus(
            name=name,
            timestamp=format_timestamp(one.timestamp),
            age_s=max(0, wall_of(self._clock.latest) - wall_of(one.timestamp)) // 1000,
            ends_at=rfc3339(one.ends),
        )

    # At the meta leader.

    def newest(self, evaluation: Evaluation) -> PinTable:
        return _table_in(evaluation.plain(keys.state(META_GROUP, _TABLE)))

    def write(self, draft: Draft, evaluation: Evaluation, name: str, new: Pin | None) -> PinTable:
        """Set a pin in ``draft``, or remove it if ``new`` is None."""
        before = self.newest(evaluation)
        others = {other: one for other, one in before.pins.items() if other != name}
        table = PinTable(before.version, others if new is None else {**others, name: new})
        if table.pinned != before.pinned:
            table = PinTable(before.version + 1, table.pins)
        if table != before:
            draft.put(keys.state(META_GROUP, _TABLE), _encode(table))
        readers = OF_BACKUPS, STANDBY_PIN_PREFIX
        needed = (it.timestamp for key, it in table.pins.items() if key.startswith(readers))
        journal.keep(draft, evaluation, min(needed, default=None))
        return table

    @asynccontextmanager
    async def temporary(self, timestamp: Timestamp | None) -> AsyncIterator[PinTable]:
        """Pin ``timestamp``, or at the latest now, for a short block. Yields the table to hold."""
        now = self._clock.now()
        request = _PinRequest(f"temporary-{now}", min(timestamp or now, now), TEMPORARY_LEASE_MS)
        table = await self._meta.ask(_PUT, request, self._deadline())
        try:
            yield table
        finally:
            with suppress(KotobaError):  # its lease ends it
                await self.remove(request.name, self._deadline())

    async def _serve_put(self, peer: NodeId, wish: _PinRequest) -> PinTable:
        replica, evaluation = self._meta.leading()
        try:
            new = _granted(wish, self.newest(evaluation), self._clock.now())
        except KotobaError:
            await confirm(replica)
            raise
        draft = self._meta.draft(replica)
        table = self.write(draft, evaluation, wish.name, new)
        await self._meta.propose(replica, draft)
        return table

    async def _serve_remove(self, peer: NodeId, name: str) -> PinTable:
        replica, evaluation = self._meta.leading()
        before = self.newest(evaluation)
        if name not in before.pins:
            await confirm(replica)
            raise NotFound(f"there is no pin {name[:64]}")
        draft = self._meta.draft(replica)
        self.write(draft, evaluation, name, None)
        await self._meta.propose(replica, draft)
        return before

    async def _serve_table(self, peer: NodeId, request: None) -> PinTable:
        replica, evaluation = self._meta.leading()
        table = self.newest(evaluation)
        await confirm(replica)
        return table

    def _end_forgotten(self, replica: Replica, evaluation: Evaluation) -> None:
        now = self._clock.latest
        retention = self._config.replication.history_retention_ms << COUNTER_BITS
        for name, one in self.newest(evaluation).pins.items():
            is_over = one.ends <= now
            if is_over or (one.timestamp < now - retention and self._is_full()):
                why = "it was not renewed" if is_over else "a disk is full"
                log.warning("the pin %s ends: %s", name, why)
            elif not any(is_released(name, evaluation) for is_released in self.release_rules):
                continue
            draft = self._meta.draft(replica)
            self.write(draft, evaluation, name, None)
            ignore_outcome(replica.propose(draft, self._deadline()))

    # In the partitions.

    async def hold(
        self, table: PinTable, deadline: float, databases: Sequence[DatabaseInfo] | None = None
    ) -> dict[DatabaseId, Timestamp]:
        """Wait until every partition of ``databases`` (default: all) has ``table`` in its log.

        Returns the time since which each database keeps history. Every leader has responded by
        then, so this server's clock is above every write acknowledged before the call.
        """
        if databases is None:
            databases = self._databases.list()
        kept_since = dict.fromkeys((info.id for info in databases), 0)

        async def hold_at(database: DatabaseId, group: GroupId) -> None:
            try:
                kept = await self._router.call_leader(group, _HOLD, (group, table.pinned), deadline)
            except KotobaError:
                if not self._databases.was_dropped(database):
                    raise
            else:
                kept_since[database] = max(kept_since[database], kept)

        try:
            async with asyncio.timeout_at(deadline + 0.1), asyncio.TaskGroup() as tasks:
                for info in databases:
                    for group in info.partitions.groups:
                        tasks.create_task(hold_at(info.id, group))
        except (ExceptionGroup, TimeoutError) as error:
            errors = error.exceptions if isinstance(error, ExceptionGroup) else (error,)
            if not all(isinstance(it, KotobaError | TimeoutError) for it in errors):
                raise
            late = OutcomeUnknown("not every partition responded in time")
            raise next((it for it in errors if isinstance(it, KotobaError)), late) from None
        return kept_since

    async def hold_in(self, database: DatabaseInfo, deadline: float) -> None:
        """Wait until the current pins are in effect in a database that may be newer than they."""
        await self.hold(await self._meta.ask(_LIST, None, deadline), deadline, [database])

    async def _serve_hold(self, peer: NodeId, request: tuple[GroupId, Pinned]) -> Timestamp:
        group, wanted = request
        replica, evaluation = self._router.leading(group)
        kept_since = max(evaluation.horizon, evaluation.mode.begins)
        await (self._adopt(replica, evaluation, wanted) or confirm(replica))
        return kept_since

    def _has(self, evaluation: Evaluation, wanted: Pinned) -> bool:
        current = pinned(evaluation)
        return wanted.version <= current.version and current.cluster in ("", self._cluster)

    def _needs_look(self, replica: Replica) -> bool:
        evaluation = replica.evaluation
        if evaluation is None:
            return False
        return replica.group == META_GROUP or not self._has(evaluation, self._lowest)

    def _adopt(
        self, replica: Replica, evaluation: Evaluation, wanted: Pinned
    ) -> asyncio.Future[Timestamp] | None:
        if self._has(evaluation, wanted):
            return None
        draft = replica.draft()
        draft.advance(self._clock.now())
        pin(draft, replica.group, msgspec.structs.replace(wanted, cluster=self._cluster))
        return replica.propose(draft, self._deadline())

    def look(self) -> None:
        """Update the groups led here. Raises the errors of a draft."""
        if self._meta.replica is None:
            return
        table = self._applied()
        lowest, self._are_standbys_current = table.pinned, table.outdated_standby is None
        if lowest != self._lowest:
            self._lowest = lowest
            self._outdated.reconsider()
        for replica in self._outdated.replicas():
            evaluation = replica.evaluation
            if evaluation is None or not replica.is_leader:
                continue
            if replica.group == META_GROUP:
                self._end_forgotten(replica, evaluation)
            elif proposed := self._adopt(replica, evaluation, lowest):
                ignore_outcome(proposed)

    def _deadline(self) -> float:
        return in_ms(self._config.limits.timeout_ms)


def collected(kept_since: Timestamp) -> HistoryCollected:
    """Build the error for a request that needs history before ``kept_since``."""
    since = format_timestamp(kept_since)
    return HistoryCollected(f"history is kept only since {rfc3339(kept_since)}", kept_since=since)


def _table_in(value: bytes | None) -> PinTable:
    return PinTable() if value is None else _decode_table(value)


def _count_like(name: str, table: PinTable) -> int:
    """Count the pins that share a limit with the pin ``name``."""
    limited = (other for other in table.pins if not other.startswith(OF_BACKUPS))
    return sum(other.startswith(_OPTIONAL) == name.startswith(_OPTIONAL) for other in limited)


def _granted(wish: _PinRequest, table: PinTable, now: Timestamp) -> Pin:
    timestamp = now if wish.timestamp is None else wish.timestamp
    before = table.pins.get(wish.name)
    if timestamp > now:
        raise invalid([{"where": "timestamp", "why": "is in the future"}])
    if before is not None and timestamp < before.timestamp:
        why = f"must not be below {format_timestamp(before.timestamp)}: a pin only moves forward"
        raise invalid([{"where": "timestamp", "why": why}])
    if before is None and _count_like(wish.name, table) >= PINS_MAX:
        raise TooLarge(f"there may be at most {PINS_MAX} pins; remove some", limit=PINS_MAX)
    version = max(wish.cluster_version, before.cluster_version if before else 0)
    return Pin(timestamp, now + (wish.lease_ms << COUNTER_BITS), version)
