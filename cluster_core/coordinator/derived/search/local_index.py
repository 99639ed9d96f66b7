"""One search index on this server: loads or builds it, and advances it to a statement's snapshot.

One task at a time builds or advances the index. It belongs to no statement, so a timeout cannot
tear it. A snapshot below the floor gets a separate index, built for that timestamp.

In a sharded database the content has only the partitions of this server's replicas. That set is
fixed: when the replicas move, a second task builds its replacement while it serves.

Content is *renewed* in the same way if most of its row numbers are those of released rows, or if it
is stale (``Structure.is_stale``). Nothing waits for a renewal, so it takes over only once it has
caught up, and can serve the snapshots of open transactions.

When memory is short, content with outdated partitions gives way, even during its build or load. So
does content that is being renewed. An index that does not fit is built in its reduced form if it
has one, and is renewed when there is room.

A saved copy is loaded even if the replicas have moved. It is not used if it belongs to another
cluster, disaster recovery, definition or format, if a mode has changed or a replica has diverged,
if it is newer than the store or exceeds the budget, or if the change log no longer reaches back to
its watermark. To prevent the last after a long stop, garbage collection waits until the copies are
loaded.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import aclosing, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from cluster_core.common.hlc import first_of_ms
from cluster_core.common.ports import Random
from cluster_core.common.reports.metrics import SearchMetrics
from cluster_core.common.resources.memory import SMALL_BYTES
from cluster_core.common.scheduling.pacer import SLICE_S_MAX, Pacer
from cluster_core.common.scheduling.scheduler import give_way, scheduler
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import Partition, Timestamp
from cluster_core.coordinator.derived.search.feed import VersionFeed
from cluster_core.coordinator.derived.search.memory import SearchMemory
from cluster_core.coordinator.derived.search.pacing import BuildPacing
from cluster_core.coordinator.derived.version_source import ChangeCursor, PartitionState
from cluster_core.errors import (
    HistoryCollected,
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    TooLarge,
    Unavailable,
)
from cluster_core.graph.indexes.definitions import IndexDefinition, name_of
from cluster_core.scan.host import ReadPoint
from cluster_core.search.kinds import is_reducible, new_structure
from cluster_core.search.rows import Change, VersionedRows
from cluster_core.search.saved import SavedCopies
from cluster_core.search.structure import Structure
from cluster_core.search.workers import Workers
from cluster_core.storage.save_marks import SaveMarks

__all__ = ["Content", "LocalIndex", "Resources"]

log = logging.getLogger("kotoba.search")

TOO_LARGE_PAUSE: Final = 100
"""After a build that did not fit, the pause is a second plus this many times its duration."""
RESUME_GROWTH: Final = 1.05
"""That pause ends once the other indexes leave this many times the room that was too small."""
REPLACE_AFTER_S: Final = 2.0
"""Outdated content is replaced after this time plus that of its build, as more moves may follow."""
RETAINED_MS: Final = 30_000
"""Ended rows are kept this long, for the snapshots of open transactions."""
RELEASED_ROWS_MIN: Final = 1_000_000
"""Content may release this many rows, plus ten for each live one, before it is renewed. Each server
allows it between one and two times that, at random, so that they do not all build at once.
"""
OLD_COPY_MS: Final = 60_000
"""An older copy is saved again after its load, or each restart would read the same change log."""
QUICK_BUILD_BYTES: Final = 16 << 20
"""A smaller copy that misses words is not loaded, since a search can wait for its rebuild."""
CATCH_UP_EVERY_S: Final = 0.5
_CHANGES_PER_TURN: Final = 1_000
_ADD_US: Final = 50


@dataclass(frozen=True, slots=True)
class Resources:
    """The subsystems that all search indexes of a database share."""

    feed: VersionFeed
    workers: Workers
    saved: SavedCopies | None
    marks: SaveMarks
    metrics: SearchMetrics
    memory: SearchMemory
    held: Callable[[], frozenset[Partition] | None]
    """Returns the partitions that an index should have now, or None for all."""
    demand_sharding: Callable[[bool], None]
    """Turns sharding on if this server lacks a partition. The argument is True for an overflow."""
    drop_outdated: Callable[[], None]
    """Calls :meth:`LocalIndex.drop_outdated` of every index."""
    random: Random
    pacer: Pacer


@dataclass(slots=True, eq=False)
class Content:
    """The rows of an index, their entries, and the history that they were read from."""

    rows: VersionedRows
    structure: Structure[Any, Any]
    cursor: ChangeCursor
    saved_revision: object = None
    """The revision of the rows in the saved copy, or None if that is outdated."""
    has_old_copy: bool = False
    """It was loaded from a copy whose watermark should be raised."""
    is_historic: bool = False
    held: frozenset[Partition] | None = None
    """The partitions whose rows it has, or None if the database was not sharded at its build."""
    is_abandoned: bool = False
    """It was outdated before it was finished, and gave up its room. Its build or load must end."""
    leeway: float = 0.0
    """The random factor of its limit on released rows, once that is needed."""
    built_rows: int = 0
    """The row count at the end of its build, or 0 once the library's index has had them all."""

    @property
    def has_build_backlog(self) -> bool:
        """True while rows of its build wait for the library's index, which slows searches."""
        return self.built_rows > 0 and self.structure.backlog > self.rows.count - self.built_rows

    @property
    def misses_words(self) -> bool:
        """True if it was built with another Unicode version, which knew other letters."""
        return self.structure.is_stale and not self.structure.is_reduced

    @property
    def size_bytes(self) -> int:
        return self.rows.size_bytes + self.structure.size_bytes


class _Stale(Exception):
    """The content must be rebuilt: its history has changed or is collected, or it has no room."""


class LocalIndex:
    """The content of one search index over time."""

    def __init__(self, definition: IndexDefinition, resources: Resources) -> None:
        self.definition: Final = definition
        self.pacing: Final = BuildPacing(resources.pacer)
        self.current: Content | None = None
        self.historic: Content | None = None
        """The index of the latest search below the floor. It serves one timestamp."""
        self.historic_used_at = 0.0
        self.progress = 0.0
        """The share of the partitions that the running build has read."""
        self.is_too_large = False
        self.is_closed = False
        self.is_evicted = False
        """It gave way to another database, and stays empty until a client uses it."""
        self._resources = resources
        self._feed = resources.feed
        self._unfinished: list[Content] = []
        self._task: asyncio.Task[KotobaError | None] | None = None
        self._historic_task: asyncio.Task[KotobaError | None] | None = None
        self._replacement: asyncio.Task[KotobaError | None] | None = None
        self._outdated_at: float | None = None
        self._takeover: asyncio.Event | None = None
        """Exists while a built renewal catches up. Setting it makes that take over early."""
        self._held: frozenset[Partition] | None = None
        """The partitions of the latest content, or of the latest attempt to build it."""
        self._blank: Structure[Any, Any] | None = None
        self._may_load = True
        self._has_overflowed = False
        self._build_s = 0.0
        self._paused_until = 0.0
        self._failed_room_bytes = 0
        """The room that the index had at its latest overflow."""
        self._historic_failure: tuple[Timestamp, TooLarge] | None = None
        """Kept for the next search of that snapshot: a peer's request may end before the build."""

    def size_bytes(self, with_historic: bool) -> int:
        unfinished = (it for it in self._unfinished if not it.is_abandoned)
        contents = filter(None, (self.current, self.historic, *unfinished))
        return sum(it.size_bytes for it in contents if with_historic or not it.is_historic)

    @property
    def _room_bytes(self) -> int:
        """The memory that the other indexes leave to this one."""
        return max(self._resources.memory.free_bytes + self.size_bytes(False), 0)

    @property
    def awaits_saved_copy(self) -> bool:
        """True until its saved copy has been loaded and advanced, or found unusable."""
        return self._may_load and not self.is_evicted

    @property
    def is_paused(self) -> bool:
        is_early = asyncio.get_running_loop().time() < self._paused_until
        return is_early and self._held == self._resources.held()

    @property
    def has_gained_room(self) -> bool:
        """True if the other indexes leave more memory than at its latest overflow."""
        return self._room_bytes > RESUME_GROWTH * self._failed_room_bytes

    @property
    def is_sharded(self) -> bool:
        """True if a search needs other servers."""
        return (self._resources.held() if self.current is None else self.current.held) is not None

    @property
    def is_outdated(self) -> bool:
        """True if the content has other partitions than it should."""
        return self.current is not None and self.current.held != self._resources.held()

    @property
    def _is_replacing(self) -> bool:
        return self._replacement is not None and not self._replacement.done()

    def _needs_renewal(self) -> bool:
        if (content := self.current) is None:
            return False
        excess = content.rows.released / (RELEASED_ROWS_MIN + 10 * content.rows.live_count)
        if excess > 1 and not content.leeway:
            content.leeway = self._resources.random.uniform(1, 2)
        has_room = not content.structure.is_reduced or (
            not self._reduces and self._room_bytes > 2 * content.size_bytes
        )
        return (content.structure.is_stale and has_room) or excess > (content.leeway or 1)

    @property
    def _reduces(self) -> bool:
        return self._has_overflowed and not self.has_gained_room

    def too_large(self, *, is_historic: bool = False) -> TooLarge:
        """Return the error. The full size is unknown, because a build stops at the limit."""
        memory = self._resources.memory
        if is_historic:
            room_bytes = max(memory.free_bytes, 0)
        else:
            room_bytes = self._failed_room_bytes if self.is_paused else self._room_bytes
        return memory.too_large(
            f"the index `{name_of(self.definition)}` does not fit the memory for search indexes: "
            f"{'for an old snapshot, ' if is_historic else ''}it needs more than the "
            f"{room_bytes:,} bytes that other indexes leave of {memory.limit_bytes:,}"
        )

    def closed(self) -> Unavailable:
        return Unavailable(f"the index `{name_of(self.definition)}` was closed during a search")

    def close(self) -> list[asyncio.Task[Any]]:
        """Free the content, and return the cancelled tasks."""
        self.is_closed, self.current, self.historic = True, None, None
        tasks = list(filter(None, (self._task, self._historic_task, self._replacement)))
        for task in tasks:
            task.cancel()
        return list(tasks)

    def valid(self) -> Content | None:
        """Return the current content, unless history may have changed under it."""
        if self.current is not None and not self.current.cursor.is_valid():
            self.discard()
        return self.current

    def discard(self) -> None:
        self.current = self.historic = None

    def drop_outdated(self) -> None:
        """Free the content that is being renewed, or has other partitions than it should."""
        if self.is_outdated or (self._is_replacing and self._needs_renewal()):
            self.discard()
        for content in self._unfinished:
            if not content.is_historic and content.held != self._resources.held():
                content.is_abandoned = True

    def evict(self) -> None:
        """Free valid content. Its saved copy is valid too, and may be loaded again."""
        if self.valid() is not None:
            self.discard()
            self.is_evicted = self._may_load = True

    async def at(
        self, point: ReadPoint, patience_s: float | None = None, *, is_search: bool = True
    ) -> Content:
        """Return content that serves ``point`` in this turn. Raises a KotobaError.

        With ``patience_s``, a build that takes longer goes on, and this call raises Unavailable.
        Builds are not paced while they delay a search.
        """
        waiting = self.pacing.waiting_search if is_search else nullcontext
        if is_search and self.current is not None and self.current.has_build_backlog:
            self.pacing.note_delayed_search()
        while not self.is_closed:
            content = self.valid()
            if content is None and self._is_replacing:
                with waiting():
                    await _outcome(self._replacement, patience_s, is_own=False)
            elif content is None or point.timestamp > content.rows.watermark:
                is_idle = self._task is None or self._task.done()
                if is_idle and content is not None and not content.cursor.stale(point):
                    content.rows.settle(point.timestamp)
                    return content
                if is_idle and content is None and self.is_paused:
                    raise self.too_large()
                if is_idle:
                    self._task = self._start(self._reach(content, point))
                with nullcontext() if content else waiting():
                    await _outcome(self._task, None if content else patience_s, is_own=is_idle)
            elif point.timestamp >= content.rows.floor:
                return content
            elif (historic := self._historic_at(point, content.held)) is not None:
                return historic
            elif (failure := self._historic_failure) and failure[0] == point.timestamp:
                self._historic_failure = None
                raise failure[1]
            else:
                if is_idle := self._historic_task is None or self._historic_task.done():
                    self._historic_task = self._start(self._build_historic(point, content.held))
                with waiting():
                    await _outcome(self._historic_task, None, is_own=is_idle)
        raise self.closed()

    async def replace_if_due(self) -> None:
        """Start to build the replacement of content that has needed one for long enough."""
        now = asyncio.get_running_loop().time()
        if self._is_replacing or not (self.is_outdated or self._needs_renewal()):
            self._outdated_at = None
        elif self._outdated_at is None:
            self._outdated_at = now
        elif now >= self._outdated_at + REPLACE_AFTER_S + self._build_s:
            point = await self._feed.now()
            if self.is_outdated or self._needs_renewal():
                self._replacement = self._start(self._reach(None, point))

    async def finish_renewal(self, patience_s: float) -> None:
        """Let a built renewal take over now, or a server that runs briefly would never save it."""
        if self._takeover is not None and self._replacement is not None:
            self._takeover.set()
            await asyncio.wait([self._replacement], timeout=max(patience_s, 0))

    async def blank(self) -> Structure[Any, Any]:
        """Return an empty structure, which parses queries and searches extra entries."""
        self._blank = self._blank or await self._structure()
        return self._blank

    def _historic_at(self, point: ReadPoint, held: frozenset[Partition] | None) -> Content | None:
        content = self.historic
        if content is None or content.rows.floor != point.timestamp or content.held != held:
            return None
        self.historic_used_at = asyncio.get_running_loop().time()
        return content if content.cursor.is_valid() else None

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[KotobaError | None]:
        async def run() -> KotobaError | None:
            try:
                await work
            except OutcomeUnknown as error:  # nothing was written, so the statement may be retried
                return NoLeader(error.detail)
            except KotobaError as error:
                return error.with_traceback(None)  # its frames would keep the content in memory
            return None

        task = spawn(run(), name="search index update")
        task.add_done_callback(lambda _: work.close())  # it may be cancelled before it starts
        return task

    async def _reach(self, content: Content | None, point: ReadPoint) -> None:
        try:
            if content is not None:
                await self._advance(content, point)
            else:
                await self._open(point)
        except _Stale:
            if self.current is content:
                self.discard()
        except TooLarge:
            self.overflow()
            if self.is_paused:
                raise
        except KotobaError:
            raise
        except Exception:
            self.discard()  # a part of the changes may have been applied
            raise

    async def _open(self, point: ReadPoint) -> None:
        now = asyncio.get_running_loop().time
        began = now()
        self.pacing.begin_build()
        try:
            if self.current is not None or (content := await self._loaded(point)) is None:
                self._held = self._resources.held()
                content = await self._built(point, self._held)
        finally:
            self._build_s = max(now() - began - self.pacing.rested_s, 0.0)
        await self._catch_up(content)
        if content.is_abandoned:
            raise _Stale
        self.current, self._held = content, content.held
        self.is_too_large = False
        self._resources.memory.record()

    async def _catch_up(self, content: Content) -> None:
        """Advance a renewal beside the content that serves, for as long as ended rows are kept."""
        now = asyncio.get_running_loop().time
        until = now() + RETAINED_MS / 1000
        takeover = self._takeover = asyncio.Event()
        self._unfinished.append(content)
        try:
            while self.current and self.current.held == content.held and now() < until:
                with suppress(TimeoutError):
                    await asyncio.wait_for(takeover.wait(), CATCH_UP_EVERY_S)
                with suppress(KotobaError):  # the next round or a search reads these changes
                    if (point := await self._feed.now()).timestamp > content.rows.watermark:
                        await self._advance(content, point)
                await self._drain(content)
                if takeover.is_set():
                    break
        finally:
            self._takeover = None
            self._unfinished.remove(content)

    async def _drain(self, content: Content) -> None:
        """Make a replacement as fast as the content that still serves, if there is any."""
        while self.current is not None and content.structure.backlog:
            await self.maintain(content)
            self._require_room(content)

    async def maintain(self, content: Content) -> None:
        """Move some of the backlog into the library's index.

        Only the rows of a build are paced: for later ones, the index must keep up with the writes.
        """
        step = self._resources.workers.background(content.structure.maintain)
        await (self.pacing.run(step) if content.has_build_backlog else step)
        if not content.has_build_backlog:
            content.built_rows = 0

    def overflow(self) -> None:
        """Give up the content because it does not fit, and pause before another build of it."""
        self.discard()
        self._resources.demand_sharding(True)
        if self._held != self._resources.held():
            return
        if not self._reduces and is_reducible(self.definition):
            self._has_overflowed, self._failed_room_bytes = True, self._room_bytes
            log.warning("%s; it is built without its second stemmer", self.too_large().detail)
            return
        if not self.is_too_large:
            log.warning("%s", self.too_large().detail)
        self.is_too_large, self._failed_room_bytes = True, self._room_bytes
        self._paused_until = asyncio.get_running_loop().time() + 1 + TOO_LARGE_PAUSE * self._build_s

    def resume(self) -> None:
        """End the pause after an overflow, because memory has become free."""
        self._paused_until = 0.0

    def find_room(self, content: Content, more_bytes: int = 0) -> bool:
        """Return True if content fits, if need be in place of outdated content."""
        memory = self._resources.memory
        fits = memory.has_room(more_bytes, for_historic=content.is_historic)
        if fits or content.is_historic:
            return fits
        self._resources.drop_outdated()
        return memory.has_room(more_bytes)

    def _require_room(self, content: Content, more_bytes: int = 0) -> None:
        fits = not content.is_abandoned and self.find_room(content, more_bytes)
        if content.is_abandoned:  # possibly by that call
            raise _Stale
        if not fits:
            raise self.too_large(is_historic=content.is_historic)

    # Advancing.

    async def _advance(self, content: Content, point: ReadPoint) -> None:
        """Apply the changes up to ``point``. If they cannot all be read, none is applied."""
        states = dict(content.cursor.states)
        try:
            changes = await self._changes(content, point, states)
            if not content.cursor.is_continued_by(states):
                raise _Stale
            while changes:
                await self._apply(content, changes.pop(0))
                if changes:
                    await give_way()
        except HistoryCollected, TooLarge:  # a build has no ended rows, so it may fit
            raise _Stale from None
        content.rows.settle(point.timestamp)
        content.cursor.states = states

    async def _changes(
        self, content: Content, point: ReadPoint, states: dict[Partition, PartitionState]
    ) -> list[list[Change]]:
        """Return the changes of indexed content, in batches."""
        rows, stale = content.rows, content.cursor.stale(point)
        changes, digests, size = list[Change](), dict[bytes, bytes](), 0
        pages = self._feed.changes(
            self.definition, content.structure, stale, point, rows.watermark, states
        )
        async with aclosing(pages):
            async for page in pages:
                for change in page:
                    if change.digest != digests.get(change.identity, rows.digest(change.identity)):
                        digests[change.identity] = change.digest
                        changes.append(change)
                        size += change.size_bytes
                if size:
                    self._require_room(content, size // 2)  # floats take half
                    await self._resources.memory.admit_changes(size // 2)
        return list(in_chunks(changes, _CHANGES_PER_TURN))

    async def _apply(self, content: Content, changes: list[Change]) -> None:
        first_row = content.rows.count
        if entries := content.rows.apply(changes):
            add = partial(content.structure.add, first_row, entries)
            await self._resources.workers.foreground(add, _ADD_US * len(entries))
            self._require_room(content)
            self._resources.memory.record()

    # Building and loading.

    async def _structure(self, *, reduces: bool = False) -> Structure[Any, Any]:
        """The first structure of a kind imports its library."""
        create = partial(new_structure, self.definition, reduces=reduces)
        return await self._resources.workers.foreground(create)

    async def _built(
        self, point: ReadPoint, held: frozenset[Partition] | None, *, is_historic: bool = False
    ) -> Content:
        definition, cursor = self.definition, self._feed.start()
        rows = VersionedRows(point.timestamp, of_relationships=definition.for_relationships)
        structure = await self._structure(reduces=self._reduces)
        content = Content(rows, structure, cursor, is_historic=is_historic, held=held)
        partitions = sorted(point.applied if held is None else held)

        def is_replacement() -> bool:
            return self.current is not None and not is_historic

        pages = self._feed.snapshot(definition, content.structure, partitions, point, cursor)
        self._unfinished.append(content)
        steady_s = scheduler().steady_s
        began = steady_s()
        try:
            async with aclosing(pages):
                async for page, progress in pages:
                    size = sum(change.size_bytes for change in page) // 2
                    if is_replacement():  # outdated content must not make the budget refuse it
                        self.find_room(content, size + SMALL_BYTES)
                    await self._resources.memory.admit_page(size)
                    await self._apply(content, page)
                    self.progress = progress
                    # A page that took longer has waited for a peer, for memory or for requests.
                    await self.pacing.rest(min(steady_s() - began, SLICE_S_MAX))
                    began = steady_s()
            content.built_rows = rows.count
            if not is_historic:
                await self._drain(content)
        finally:
            self._unfinished.remove(content)
            self.progress = 0.0
        rows.settle(point.timestamp)
        self._resources.metrics.builds += 1
        return content

    async def _build_historic(self, point: ReadPoint, held: frozenset[Partition] | None) -> None:
        self.historic = None
        try:
            self.historic = await self._built(point, held, is_historic=True)
        except TooLarge as error:
            self._historic_failure = point.timestamp, error.with_traceback(None)
        self.historic_used_at = asyncio.get_running_loop().time()

    async def _loaded(self, point: ReadPoint) -> Content | None:
        """Return the saved copy, advanced beyond its watermark, which proves it is not stale.

        It is not loaded after invalid content: whatever invalidates that invalidates its copy too.
        """
        saved, workers = self._resources.saved, self._resources.workers
        if saved is None:
            return None
        may_load = self._may_load and not self._feed.has_seen_divergence
        content = await self._load(saved, point) if may_load else None
        self._may_load = False
        if content is None:
            await workers.background(partial(saved.remove, self.definition.id))
        return content

    async def _load(self, saved: SavedCopies, point: ReadPoint) -> Content | None:
        cursor, structure = self._feed.start(), await self._structure()
        mark = self._resources.marks.of(self.definition.id)
        load = partial(saved.load, self.definition, self._feed.divergences(), mark, structure)
        if (found := await self._resources.workers.background(load)) is None:
            return None
        rows, turns = found
        cursor.states = {partition: PartitionState(turn) for partition, turn in turns.items()}
        content = Content(rows, structure, cursor, rows.revision)
        if content.misses_words and content.size_bytes < QUICK_BUILD_BYTES:
            return None
        if point.timestamp < rows.watermark:
            point = await self._feed.now()
        if point.timestamp < rows.watermark or not turns.keys() <= point.applied.keys():
            return None
        content.has_old_copy = point.timestamp > rows.watermark + first_of_ms(OLD_COPY_MS)
        if len(turns) < len(point.applied):  # the database was sharded before the restart
            self._resources.demand_sharding(False)
        if len(turns) < len(point.applied) or turns.keys() == self._resources.held():
            content.held = frozenset(turns)
        self._unfinished.append(content)
        try:
            self._require_room(content)
            await self._advance(content, point)
        except _Stale, TooLarge:  # the graph may have shrunk since the copy was saved
            return None
        finally:
            self._unfinished.remove(content)
        return content


async def _outcome(
    task: asyncio.Task[KotobaError | None] | None, patience_s: float | None, *, is_own: bool
) -> None:
    """Wait for a task. Its error concerns only the caller whose snapshot it was reading."""
    assert task is not None
    await asyncio.wait([task], timeout=patience_s)
    if not task.done():
        raise Unavailable("a search index is still being built")
    if is_own and not task.cancelled() and (error := task.result()) is not None:
        raise error
