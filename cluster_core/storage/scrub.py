"""Background scrub: finds damaged files before a read or a restart depends on them.

One pass reads every file of the inventory from the disk and compares its checksum. SST files that
are older than their inventory entry are also read once through RocksDB, which checks each block.
The work runs on its own thread, in short steps that the engine triggers at a bounded rate.
"""

import logging
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rocksdict import Rdict, ReadOptions

from cluster_core.common.durable_files import sync_path
from cluster_core.errors import StorageDamaged
from cluster_core.storage.inventory import Inventory, needs_file, wal_lengths
from cluster_core.storage.rocks_errors import damage_of
from cluster_core.storage.sidecar import WATERMARK

__all__ = ["RECORD_EVERY_S", "Scrub", "Scrubber"]

log = logging.getLogger("kotoba.storage")

RECORD_EVERY_S: Final = 2.0
"""Interval at which the inventory is refreshed and the watermark is synced."""
_BURST_S: Final = 1.0
"""Unused scrub allowance is kept for at most this long."""
_KEYS_PER_STEP: Final = 2_000
"""Reading through RocksDB holds the GIL: about 1 ms for this many keys."""
_STEPS_AT_START: Final = 50


@dataclass(slots=True)
class Scrub:
    """Settings and progress of the scrub. Outlives the engines of one data folder."""

    bytes_per_s: int = 0
    """0 turns the passes off. The inventory is kept current regardless."""
    pause_s: float = 0.0
    """Between the end of one pass and the start of the next."""
    verified_bytes: int = 0


class Scrubber:
    """Keeps the inventory of an open store current and scrubs its files.

    ``families`` is the engine's own list, which the engine empties after :meth:`close`.
    """

    def __init__(
        self, folder: str, families: Sequence[Rdict], inventory: Inventory, scrub: Scrub
    ) -> None:
        self._folder = folder
        self._families = families
        self._inventory = inventory
        self._scrub = scrub
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="scrub")
        self._work: Future[None] | None = None
        self._pass: Generator[int] | None = None
        self._allowance = 0.0
        self._stepped_at: float | None = None
        self._record_at = 0.0
        self._pass_at = 0.0
        self._position = (0, b"")
        """The family and key at which reading through RocksDB continues."""

    def start(self) -> None:
        """Check as much as is quick, and record the files. Raises StorageDamaged."""
        for _ in range(_STEPS_AT_START):
            if self._inventory.has_unverified:
                self._read_blocks()
        self._record()

    def step(self, now: float) -> None:
        """Start the work that is due. Raises what the previous step raised: StorageDamaged."""
        if self._work is not None:
            if not self._work.done():
                return
            work, self._work = self._work, None
            work.result()
        has_work = now >= self._pass_at or self._inventory.has_unverified
        is_scrub_due = self._scrub.bytes_per_s > 0 and has_work
        logs = None
        if now >= self._record_at:
            self._record_at = now + RECORD_EVERY_S
            logs = self._measure_logs()
        if is_scrub_due or logs is not None:
            self._work = self._thread.submit(self._run_step, now, logs, is_scrub_due)

    def record_soon(self) -> Future[None]:
        """Refresh the inventory ahead of its schedule. The result may be StorageDamaged."""
        return self._thread.submit(self._run_step, 0.0, self._measure_logs(), False)

    def close(self, *, flush: bool) -> None:
        """Stop. With ``flush``, write the memtables out first, so that their files are recorded."""
        self._thread.shutdown(wait=True)
        self._work = None
        if self._pass is not None:
            self._pass.close()
        if flush:
            with suppress(Exception):  # the next open finds a full disk or a damaged file
                for family in self._families:
                    family.flush()
                self._record()

    def _run_step(self, now: float, logs: Mapping[str, int] | None, is_scrub_due: bool) -> None:
        if logs is not None:
            self._refresh(logs)
        if is_scrub_due:
            if now >= self._pass_at:
                self._scrub_files(now)
            if self._inventory.has_unverified:
                self._read_blocks()

    def _record(self) -> None:
        if (logs := self._measure_logs()) is not None:
            self._refresh(logs)

    def _measure_logs(self) -> dict[str, int] | None:
        try:
            return wal_lengths(self._folder)
        except OSError as error:
            log.debug("the file inventory is refreshed later: %s", error)
            return None

    def _refresh(self, logs: Mapping[str, int]) -> None:
        try:
            self._inventory.refresh(self._families[0], logs)
            sync_path(Path(self._folder, WATERMARK))
        except OSError as error:  # for example, no file descriptor is free
            log.debug("the file inventory is refreshed later: %s", error)

    def _scrub_files(self, now: float) -> None:
        elapsed_s = _BURST_S if self._stepped_at is None else now - self._stepped_at
        self._stepped_at = now
        rate = self._scrub.bytes_per_s
        self._allowance = min(self._allowance + elapsed_s * rate, _BURST_S * rate)
        self._pass = self._pass or self._verify_all()
        while self._allowance > 0:
            size = next(self._pass, None)
            if size is None:
                self._pass = None
                self._pass_at = now + self._scrub.pause_s
                return
            self._allowance -= size
            self._scrub.verified_bytes += size

    def _verify_all(self) -> Generator[int]:
        for name in sorted(self._inventory.files):
            try:
                yield from self._inventory.verify(name, uncached=True)
            except FileNotFoundError:
                self._inventory.require_obsolete(name, self._is_needed)
            except OSError as error:
                log.warning("the scrub skips %s: %s", name, error.strerror)

    def _is_needed(self, name: str) -> bool:
        return needs_file(self._families[0], name)

    def _read_blocks(self) -> None:
        """Read the next keys through RocksDB, which verifies the blocks that hold them."""
        family, key = self._position
        following, failure = _skip_keys(self._families[family], key)
        if failure is not None:
            if (damage := damage_of(failure, self._folder, reading=True)) is not None:
                raise StorageDamaged(damage, private=self._folder)
            log.debug("the scrub reads these blocks later: %s", failure)
        elif following is not None:
            self._position = (family, following)
        elif family + 1 < len(self._families):
            self._position = (family + 1, b"")
        else:
            self._inventory.has_unverified = False


def _skip_keys(family: Rdict, key: bytes) -> tuple[bytes | None, str | None]:
    """The key ``_KEYS_PER_STEP`` places after ``key`` (None at the end), or RocksDB's error.

    The error is returned as text, since a traceback would keep the iterator, and the store, open.
    """
    options = ReadOptions()
    options.set_total_order_seek(True)
    options.fill_cache(False)  # type: ignore[call-arg]  # its stub lacks the argument
    cursor = family.iter(options)
    try:
        cursor.seek(key)
        for _ in range(_KEYS_PER_STEP):
            if not cursor.valid():
                break
            cursor.next()
        cursor.status()
        return cursor.key(), None
    except Exception as error:
        return None, str(error)
    finally:
        del cursor  # before the options that it points into
