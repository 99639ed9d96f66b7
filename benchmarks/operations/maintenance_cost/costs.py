"""The cost of each step, saved while it runs, so that a resumed step counts all its attempts.

CPU time is that of the servers, their workers and the ``kotoba`` command. It counts until they are
idle, so it includes the compactions that the step causes. Work that a timer starts later, such as
saving a search index, counts for a later step. Memory and disk are sampled. So is the CPU probe,
because the speed of a machine changes over hours.
"""

import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from benchmarks.harness.cpu_probe import time_loop
from benchmarks.harness.usage import PROC, file_sizes
from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["Cost", "Journal", "Meter"]

_SAMPLE_S: Final = 1.0
_IDLE_SHARE: Final = 0.15
"""Of a core, for each server."""
_SETTLING_SAMPLES_MAX: Final = 3_600


class Cost(msgspec.Struct):
    rows: int = 0
    """The nodes, relationships or statements that the step has handled. 0 until it has ended."""
    seconds: float = 0
    cpu_s: float = 0
    server_mib: float = 0
    """The peak of the largest server with its workers, without mapped files."""
    command_mib: float = 0
    peak_disk_mib: float = 0
    disk_mib: float = 0
    """The first server's folder after the step."""
    probes: int = 0
    probes_cpu_s: float = 0


class Journal(msgspec.Struct):
    scale: float
    costs: dict[str, Cost] = {}

    @staticmethod
    def read(folder: Path, scale: float) -> Journal:
        """Return the journal in ``folder``, or else a new one."""
        with suppress(FileNotFoundError):
            return msgspec.json.decode((folder / "costs.json").read_bytes(), type=Journal)
        return Journal(scale)

    def save(self, folder: Path) -> None:
        (unfinished := folder / "costs.part").write_bytes(msgspec.json.encode(self))
        unfinished.rename(folder / "costs.json")

    def has_ended(self, step: str) -> bool:
        return step in self.costs and self.costs[step].rows > 0


class Meter:
    """Adds one attempt of a step to its cost."""

    def __init__(self, cluster: LocalCluster, journal: Journal, step: str) -> None:
        self._cluster, self._journal = cluster, journal
        self._cost = journal.costs.setdefault(step, Cost())
        self._began = time.monotonic() - self._cost.seconds
        self._cpu_before = _cpu_s() - self._cost.cpu_s
        self._has_returned = threading.Event()

    def measure(self, work: Callable[[], int]) -> Cost:
        """``work`` returns its rows."""
        (sampler := threading.Thread(target=self._sample_work)).start()
        try:
            rows = work()
        finally:
            self._has_returned.set()
            sampler.join()
        self._settle()
        self._cost.rows = rows
        self._sample()
        return self._cost

    def _sample_work(self) -> None:
        is_last = False
        while not is_last:
            is_last = self._has_returned.wait(_SAMPLE_S)
            self._cost.seconds = time.monotonic() - self._began
            self._sample()

    def _settle(self) -> None:
        for _ in range(_SETTLING_SAMPLES_MAX):
            before = self._cost.cpu_s
            time.sleep(_SAMPLE_S)
            self._sample()
            if self._cost.cpu_s - before < _IDLE_SHARE * _SAMPLE_S * len(self._cluster.nodes):
                return
        raise TimeoutError("the servers stay busy")

    def _sample(self) -> None:
        cost, processes = self._cost, [node.process for node in [*self._cluster.nodes.values()]]
        servers = {process.pid for process in processes if process}
        for pid in _children(os.getpid()):
            mib = sum(map(_anonymous_mib, (pid, *_descendants(pid))))
            if pid in servers:
                cost.server_mib = max(cost.server_mib, mib)
            else:
                cost.command_mib = max(cost.command_mib, mib)
        cost.probes += 1
        cost.probes_cpu_s += time_loop().cpu_s
        cost.cpu_s = _cpu_s() - self._cpu_before
        cost.disk_mib = sum(file_sizes(self._cluster.folder / "node1").values()) / (1 << 20)
        cost.peak_disk_mib = max(cost.peak_disk_mib, cost.disk_mib)
        self._journal.save(self._cluster.folder)


def _cpu_s() -> float:
    """Return the CPU time of all descendants. A process that has ended counts for its parent."""
    times, stats = os.times(), (_text(f"{pid}/stat") for pid in _descendants(os.getpid()))
    ticks = sum(int(field) for text in stats for field in text.rpartition(")")[2].split()[11:15])
    return times.children_user + times.children_system + ticks / os.sysconf("SC_CLK_TCK")


def _anonymous_mib(pid: int) -> float:
    return sum(map(int, _text(f"{pid}/status").partition("RssAnon:")[2].split()[:1])) / 1024


def _descendants(pid: int) -> Iterator[int]:
    for child in _children(pid):
        yield child
        yield from _descendants(child)


def _children(pid: int) -> Iterator[int]:
    with suppress(FileNotFoundError, ProcessLookupError):
        for thread in (PROC / f"{pid}/task").iterdir():
            yield from map(int, _text(f"{pid}/task/{thread.name}/children").split())


def _text(name: str) -> str:
    """Return a file of ``/proc``, or nothing if its process has ended."""
    with suppress(FileNotFoundError, ProcessLookupError):
        return (PROC / name).read_text()
    return ""
