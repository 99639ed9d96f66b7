"""CPU and memory usage of running servers, read from Linux's ``/proc``."""

import os
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = [
    "PROC",
    "anonymous_mib",
    "core_percent",
    "cpu_s",
    "file_sizes",
    "peak_mib",
    "process_cpu_s",
    "reset_peak",
    "resident_mib",
    "threads_cpu_s",
    "written_bytes",
]

PROC: Final = Path("/proc")


def cpu_s(cluster: LocalCluster) -> list[float]:
    """Return each server's CPU time."""
    return [*map(process_cpu_s, _pids(cluster))]


def process_cpu_s(pid: int) -> float:
    """Return the CPU time of a process over all threads.

    This reads the clock that ``clock_getcpuclockid`` returns, since ``stat`` counts in 10 ms.
    """
    return time.clock_gettime(~pid << 3 | 2)


def threads_cpu_s(pid: int, name: str) -> float:
    """Return the CPU time of the live threads of a process whose names contain ``name``."""
    ticks = 0
    for thread in (PROC / str(pid) / "task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            title, _, fields = (thread / "stat").read_text().rpartition(")")
            if name in title:
                ticks += sum(map(int, fields.split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def written_bytes(cluster: LocalCluster) -> list[int]:
    """Return the bytes that each server has written, to sockets and to files."""
    return [int(text.split("wchar:")[1].split()[0]) for text in _read(cluster, "io")]


def core_percent(cluster: LocalCluster, seconds: float) -> list[float]:
    """Return each server's CPU use over the next ``seconds``, in percent of a core."""
    before, began = cpu_s(cluster), time.monotonic()
    time.sleep(seconds)
    passed = time.monotonic() - began
    return [100 * (now - then) / passed for now, then in zip(cpu_s(cluster), before, strict=True)]


def resident_mib(cluster: LocalCluster) -> list[float]:
    """Return the resident memory of each server."""
    pages = (int(text.split()[1]) for text in _read(cluster, "statm"))
    return [count * os.sysconf("SC_PAGE_SIZE") / (1 << 20) for count in pages]


def anonymous_mib(cluster: LocalCluster) -> list[float]:
    """Return the resident memory of each server that no file backs."""
    return [int(text.split("RssAnon:")[1].split()[0]) / 1024 for text in _read(cluster, "status")]


def peak_mib(cluster: LocalCluster) -> list[float]:
    """Return the highest resident memory that each server has had."""
    return [int(text.split("VmHWM:")[1].split()[0]) / 1024 for text in _read(cluster, "status")]


def reset_peak(cluster: LocalCluster) -> None:
    """Let ``peak_mib`` start again from each server's current resident memory."""
    for pid in _pids(cluster):
        (PROC / str(pid) / "clear_refs").write_text("5")


def file_sizes(folder: Path) -> dict[Path, int]:
    """Return the bytes of each file of a running server, which may delete files and folders."""
    sizes = {}
    for parent, _, names in os.walk(folder):
        for path in (Path(parent, name) for name in names):
            with suppress(FileNotFoundError):
                sizes[path] = path.stat().st_size
    return sizes


def _read(cluster: LocalCluster, name: str) -> list[str]:
    return [(PROC / str(pid) / name).read_text() for pid in _pids(cluster)]


def _pids(cluster: LocalCluster) -> list[int]:
    return [node.process.pid for node in cluster.nodes.values() if node.process is not None]
