"""Diagnostic rules for clocks and disks."""

from collections.abc import Iterator
from statistics import median_low
from typing import Final

from cluster_core.common.types import name_of
from cluster_core.server.diagnostics.facts import Facts, Issue, Report
from cluster_core.server.diagnostics.wording import duration, listed, make_room

__all__ = [
    "clock_wrong",
    "disk_failed",
    "disk_full",
    "disk_nearly_full",
    "disk_slow",
    "is_disk_nearly_full",
    "timestamps_ahead",
]

FREE_SHARE_MIN: Final = 0.1
"""Minimum free share of the store's size plus free space. Below it a compaction may fill the
disk.
"""
RESERVES_FREE_MIN: Final = 4
"""Minimum free space in multiples of ``StorageConfig.reserve_bytes``. Writes are refused at 0.5."""
SLOW_SYNC_MS: Final = 100.0
"""Every write waits for a sync. A hard disk takes about 10 ms, an SSD less than 2 ms."""


def clock_wrong(facts: Facts) -> Iterator[Issue]:
    """Report only certain offsets: a peer may have read its clock at any time in the round trip."""
    judges = [facts.clocks[node] for node in facts.timekeepers if node in facts.clocks]
    if not judges:
        return
    right = median_low([(least + most) // 2 for least, most in judges])
    for node, (least, most) in sorted(facts.clocks.items()):
        off_ms = max(least - right, right - most)
        if off_ms > facts.clock_offset_ms_max:
            is_ahead = least > right
            side = "ahead of" if is_ahead else "behind"
            then = ": it leads no partition until that is corrected" if is_ahead else ""
            yield Issue(
                code="clock_wrong",
                severity="warning",
                summary=f"the clock of {name_of(node)} is {off_ms / 1000:.1f} s {side} the "
                f"others{then}",
                action="Enable network time synchronization on that machine",
                command="timedatectl set-ntp true",
                nodes=[name_of(node)],
            )


def timestamps_ahead(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        if report.strayed_ms:
            yield Issue(
                code="timestamps_ahead",
                severity="warning",
                summary=f"the timestamps of {name_of(node)} are "
                f"{duration(report.strayed_ms / 1000)} ahead of all clocks, because a clock was "
                f"wrong: other servers refuse them until their clocks catch up",
                action="Correct all clocks, and wait until they catch up",
                command="timedatectl set-ntp true",
                nodes=[name_of(node)],
            )


def disk_failed(facts: Facts) -> Iterator[Issue]:
    for node, state in sorted(facts.disks.items()):
        if state == "failed" and not facts.has_crashed(node) and not facts.is_damaged(node):
            name = name_of(node)
            yield Issue(
                code="disk_failed",
                severity="critical",
                summary=f"the disk of {name} failed: it only forwards client requests",
                action="See the cause in its log, and restart it. If the disk fails again, replace "
                "it: run this, then start the server with an empty folder",
                command=f"kotoba members remove {name} --force",
                nodes=[name],
            )


def disk_full(facts: Facts) -> Iterator[Issue]:
    full = [name_of(node) for node, state in sorted(facts.disks.items()) if state == "full"]
    if full:
        action, command = make_room(facts, full[0])
        yield Issue(
            code="disk_full",
            severity="critical",
            summary=f"the disk of {listed(full)} is full: writes are refused where a majority of "
            f"replicas has no room",
            action=action,
            command=command,
            nodes=full,
        )


def is_disk_nearly_full(report: Report) -> bool:
    free = report.disk_free_bytes
    return free < max(
        RESERVES_FREE_MIN * report.reserve_bytes, FREE_SHARE_MIN * (report.disk_bytes + free)
    )


def disk_nearly_full(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        if is_disk_nearly_full(report) and facts.disks.get(node, "ok") == "ok":
            name, free = name_of(node), report.disk_free_bytes
            left = f"{free / (1 << 30):.1f} GiB" if free >= 1 << 30 else f"{free >> 20} MiB"
            action, command = make_room(facts, name)
            yield Issue(
                code="disk_nearly_full",
                severity="warning",
                summary=f"the disk of {name} has {left} left",
                action=action,
                command=command,
                nodes=[name],
            )


def disk_slow(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        if report.sync_ms >= SLOW_SYNC_MS:
            yield Issue(
                code="disk_slow",
                severity="warning",
                summary=f"the disk of {name_of(node)} takes {report.sync_ms:.0f} ms to sync, and "
                "writes wait for it",
                action="Give the server a faster or dedicated disk",
                command="kotoba status",
                nodes=[name_of(node)],
            )
