"""Diagnostic rules for backups, restores and pins. Every reader sees them, so they name no
target.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import duration

__all__ = ["backups", "pin_old", "restore"]

LATE_INTERVALS: Final = 3
LATE_S: Final = 900
"""A schedule is late after ``LATE_INTERVALS`` intervals plus this time, to allow for a full
backup.
"""
PIN_OLD_S: Final = 2 * 86_400


def restore(facts: Facts) -> Iterator[Issue]:
    restore = facts.restore
    if restore is None or restore.state in ("done", "given_up"):
        return
    if restore.problem:
        yield Issue(
            code="restore_waits",
            severity="critical",
            summary=f"the cluster answers nobody, and its restore does not go on ({restore.state})",
            action="See what is in its way; mend that, insist, or give it up",
            command="kotoba restore",
        )
    else:
        what = "first load" if restore.initial else "restore"
        yield Issue(
            code="restoring",
            severity="warning",
            summary=f"the cluster answers nobody until its {what} is done ({restore.state})",
            action="Wait; where kotoba import --bulk was interrupted, give that command again",
            command="kotoba restore --watch",
        )


def backups(facts: Facts) -> Iterator[Issue]:
    now_s = facts.reports[facts.own].wall_ms / 1000
    for job in facts.backups:
        saved = "nothing is saved there"
        if job.age_s is not None:
            saved = f"what is saved there is {duration(job.age_s)} old"
        if job.has_failed:
            yield Issue(
                code="backup_failed",
                severity="warning",
                summary=f"the last backup of the job {job.id} failed; {saved}",
                action="See why; mend its target, or stop the job",
                command="kotoba backups",
            )
        elif job.every_s and job.unsaved_s(now_s) > LATE_INTERVALS * job.every_s + LATE_S:
            yield Issue(
                code="backup_late",
                severity="warning",
                summary=f"the job {job.id} does not keep to its schedule; {saved}",
                action="See what it waits for; if it is only slow, give it a larger --share",
                command="kotoba backups",
            )
        if job.doubt is not None:
            yield Issue(
                code="backups_differ",
                severity="warning",
                summary=f"of the job {job.id}, {job.doubt}",
                action="Rely on the full one and what follows it; check the others before any use",
                command="kotoba verify TARGET --as-of TIME",
            )


def pin_old(facts: Facts) -> Iterator[Issue]:
    for pin in facts.pins:
        if pin.age_s > max(2 * facts.history_retention_s, PIN_OLD_S):
            yield Issue(
                code="pin_old",
                severity="notice",
                summary=f"the pin {pin.name} keeps {duration(pin.age_s)} of history on the disks",
                action=f"Let its owner go on, or remove it; else it ends at {pin.ends_at}",
                command="kotoba backups",
            )
