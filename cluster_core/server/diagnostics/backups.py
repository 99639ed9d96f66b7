"""Diagnostic rules for backups, restores and pins.

Every reader sees their findings, so these name no backup target.
"""

from collections.abc import Iterator
from typing import Final

from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import duration

__all__ = ["backups", "pin_old", "restore", "restore_unprotected"]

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
            summary=f"the cluster serves no requests, and its restore is blocked ({restore.state})",
            action="See what blocks it; then fix that, force the restore, or abort it",
            command="kotoba restore",
        )
    else:
        what = "bulk load" if restore.initial else "restore"
        yield Issue(
            code="restoring",
            severity="warning",
            summary=f"the cluster serves no requests until its {what} is done ({restore.state})",
            action="Wait; if kotoba import --bulk was interrupted, run it again",
            command="kotoba restore --watch",
        )


def restore_unprotected(facts: Facts) -> Iterator[Issue]:
    restore = facts.restore
    if facts.is_open and restore and restore.is_unprotected and restore.state != "given_up":
        yield Issue(
            code="restore_unprotected",
            severity="warning",
            summary="the restored data needed a password or an API key, "
            "and all databases here are open to every client",
            action="Create the first user or key, which turns authentication on",
            command="kotoba keys create NAME --role admin",
        )


def backups(facts: Facts) -> Iterator[Issue]:
    now_s = facts.reports[facts.own].wall_ms / 1000
    for job in facts.backups:
        saved = "its target has no backup"
        if job.age_s is not None:
            saved = f"the newest backup is {duration(job.age_s)} old"
        if job.has_failed:
            yield Issue(
                code="backup_failed",
                severity="warning",
                summary=f"the last backup of the job {job.id} failed; {saved}",
                action="See why; fix its target, or stop the job",
                command="kotoba backups",
            )
        elif job.every_s and job.unsaved_s(now_s) > LATE_INTERVALS * job.every_s + LATE_S:
            yield Issue(
                code="backup_late",
                severity="warning",
                summary=f"the job {job.id} is behind schedule; {saved}",
                action="See what it waits for; if it is only slow, give it a larger --share",
                command="kotoba backups",
            )
        if job.doubt is not None:
            yield Issue(
                code="backups_differ",
                severity="warning",
                summary=f"job {job.id}: {job.doubt}",
                action="Rely on the full backup and later ones; verify earlier ones before use",
                command="kotoba verify TARGET --as-of TIME",
            )


def pin_old(facts: Facts) -> Iterator[Issue]:
    for pin in facts.pins:
        if pin.age_s > max(2 * facts.history_retention_s, PIN_OLD_S):
            yield Issue(
                code="pin_old",
                severity="notice",
                summary=f"the pin {pin.name} keeps {duration(pin.age_s)} of history on the disks",
                action=f"Let its owner advance it, or remove it; otherwise it expires at "
                f"{pin.ends_at}",
                command="kotoba backups",
            )
