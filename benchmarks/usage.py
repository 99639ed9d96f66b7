"""CPU and memory usage of running servers, read from Linux's ``/proc``."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Final

from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["PROC", "core_percent", "cpu_s", "peak_mib", "resident_mib"]

PROC: Final = Path("/proc")


def cpu_s(cluster: LocalCluster) -> list[float]:
    """Return each server's CPU time over all threads: fields 14 and 15 of its ``stat``."""
    fields = (text.rsplit(")", 1)[1].split() for text in _read(cluster, "stat"))
    return [(int(one[11]) + int(one[12])) / os.sysconf("SC_CLK_TCK") for one in fields]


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


def peak_mib(cluster: LocalCluster) -> list[float]:
    """Return the highest resident memory that each server has had."""
    return [int(text.split("VmHWM:")[1].split()[0]) / 1024 for text in _read(cluster, "status")]


def _read(cluster: LocalCluster, name: str) -> list[str]:
    running = (node.process for node in cluster.nodes.values() if node.process is not None)
    return [(PROC / str(process.pid) / name).read_text() for process in running]
