"""Backup jobs: ``kotoba backup``, and ``kotoba backups`` without a target."""

import re
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final
from urllib.parse import quote

from rich.console import RenderableType

from cluster_core.common.hlc import parse_timestamp, rfc3339
from kotoba_server.cli.commands.client import print_json
from kotoba_server.cli.commands.tables import size
from kotoba_server.cli.commands.views import Notice, duration, page, show, table
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.database import addressed, cluster_program, database
from kotoba_server.connection.single_request import follow_alias, request
from kotoba_server.importer.progress import Meter, metered

__all__ = ["back_up", "seconds_of", "show_jobs", "stop_job"]

_PATH: Final = "/v1/backups"
_UNITS_S: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}
_NAMES_SHOWN_MAX: Final = 10

LOOK_EVERY_S: Final = 0.25
PATIENCE_S: Final = 60.0
"""Time to wait for a server that does not report the backup's progress."""

_GOES_ON: Final = "the backup goes on: kotoba backups --watch"

_Json = dict[str, Any]


def seconds_of(span: str, option: str) -> int:
    """Convert a duration such as ``10s``, ``5m``, ``1h`` or ``30d`` to seconds."""
    found = re.fullmatch(r"([1-9][0-9]{0,5})([smhd])", span)
    if found is None:
        raise Misused(f"{option} must be like 10s, 5m, 1h or 30d, not {span!r}")
    return int(found[1]) * _UNITS_S[found[2]]


def back_up(url: str, body: _Json, *, wait: bool, as_json: bool) -> None:
    """Start a backup and optionally wait for it. Raises CommandFailed if it fails."""
    job = request(url, "POST", _PATH, body=body, answer_s=PATIENCE_S)
    backup = job["backups"][0]
    if wait:
        try:
            with metered() as meter:
                job, backup = _follow(url, job["id"], backup, meter)
        except KeyboardInterrupt:
            raise CommandFailed(f"interrupted; {addressed(_GOES_ON)}", exit_code=130) from None
    stop = f"{cluster_program()} backups --stop {job['id']}"
    if backup["state"] == "failed":
        stays = f"; its schedule stays until {stop}"
        raise CommandFailed(f"there is no backup: {backup['detail']}{stays * bool(job['every_s'])}")
    if as_json:
        print_json({"job": job["id"], "target": job["target"], **backup})
        return
    print(_result(job, backup) if wait else f"it is accepted, and {addressed(_GOES_ON)}")
    if chosen := job["databases"]:
        print(f"this target gets only {', '.join(chosen)}; --databases '*' selects all")
    elif len(names := _online_databases(url)) > 1:
        listed = f": {', '.join(names)}" * (len(names) <= _NAMES_SHOWN_MAX)
        print(f"this target gets all {len(names):,} databases{listed}")
    if job["every_s"]:
        print(f"job {job['id']}: {_schedule(job)}, until {stop}")
    if job["doubt"]:
        print(f"but {job['doubt']}", file=sys.stderr)


def _online_databases(url: str) -> list[str]:
    try:
        listed = request(url, "GET", "/v1/databases")["databases"]
    except CommandFailed:  # the backup stands anyway
        return []
    return [entry["name"] for entry in listed if entry["state"] == "online"]


def _follow(url: str, id: str, backup: _Json, meter: Meter) -> tuple[_Json, _Json]:
    meter.begin("backup", 1.0)
    while True:
        job = next((one for one in _jobs(url, meter) if one["id"] == id), None)
        if job is None:
            raise CommandFailed(f"there is no backup: the job {id} was stopped")
        found = [one for one in job["backups"] if one["number"] == backup["number"]]
        if not found:
            raise CommandFailed(
                f"later backups have taken its place in the list: {cluster_program()} backups"
            )
        (backup,) = found
        if backup["ended_at"] is not None:
            return job, backup
        # Waiting to start does not affect the rate.
        done = backup["progress"]
        meter.revise(done)
        meter.advance(done, backup["rows"] - meter.rows, free=backup["state"] != "copying")
        for detail in (one["detail"] for one in job["backups"] if one["ended_at"] is None):
            if detail:
                meter.waiting(detail)
        time.sleep(LOOK_EVERY_S)


def _jobs(url: str, meter: Meter) -> list[_Json]:
    """Fetch the jobs with retries, because a job survives leader changes and restarts."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            jobs: list[_Json] = request(url, "GET", _PATH)["jobs"]
            return jobs
        except CommandFailed as error:
            if time.monotonic() > deadline:
                raise CommandFailed(f"{error}; {addressed(_GOES_ON)}") from None
            meter.waiting(str(error))
        time.sleep(LOOK_EVERY_S)


def _result(job: _Json, backup: _Json) -> str:
    kind = "full backup as of" if backup["kind"] == "full" else "increment until"
    rows = f"{backup['rows']:,} row{'s' * (backup['rows'] != 1)}, {size(backup['bytes'])}"
    return f"{kind} {_time(backup['upto'])}: {rows}, in {job['target']}"


def stop_job(url: str, id: str, *, as_json: bool) -> None:
    job = request(url, "DELETE", f"{_PATH}/{quote(id, safe='')}")
    if as_json:
        print_json(job)
    else:
        print(f"job {job['id']} is stopped; what it has written to {job['target']} stays")


def show_jobs(url: str, *, as_json: bool, watch: bool) -> None:
    def document() -> _Json:
        return request(url, "GET", _PATH)

    with suppress(CommandFailed):  # a job may outlive its database
        follow_alias(url)
    show(document, lambda _: _page(document()), as_json=as_json, watch=watch)


def _page(answer: _Json) -> RenderableType:
    if not answer["jobs"]:
        how = [f"kotoba backup {target} --every 1m" for target in answer["targets"]]
        none = "start the servers with --backup-targets, which says where they may write them"
        return page([Notice("this cluster makes no backups", "yellow", how[:1] or [none])])
    made = table("job", "backup", "until", "state", "rows", "size", right=("rows", "size"))
    for job in answer["jobs"]:
        for backup in job["backups"]:
            done = f" {backup['partitions_done']}/{backup['partition_count']}"
            made.add_row(
                job["id"],
                backup["kind"] or "",
                _time(backup["upto"])[:19] if backup["upto"] else "",
                backup["state"] + done * (backup["state"] == "copying"),
                f"{backup['rows']:,}",
                size(backup["bytes"]),
            )
    notices = [notice for job in answer["jobs"] for notice in _notices(job)]
    name = database()
    if name and not any(name in (job["databases"] or [name]) for job in answer["jobs"]):
        notices.insert(0, Notice(f"no job backs up {name}", "red"))
    return page(notices, made)


def _notices(job: _Json) -> Iterator[Notice]:
    saved = "nothing is saved yet" if job["upto"] is None else f"saved {duration(job['age_s'])} ago"
    ended = [one for one in job["backups"] if one["ended_at"] is not None]
    waiting = [one for one in job["backups"] if one["ended_at"] is None]
    troubles = [f"it waits: {one['detail']}" for one in waiting if one["detail"]]
    troubles += [f"the last one failed: {one['detail']}" for one in ended[:1] if one["detail"]]
    troubles += [job["doubt"]] if job["doubt"] else []
    chosen = f" only {', '.join(job['databases'])}" if job["databases"] else ""
    text = f"{job['id']},{chosen} to {job['target']}: {saved}; {_schedule(job)}"
    yield Notice(text, "red" if troubles else "green", troubles)


def _schedule(job: _Json) -> str:
    if job["every_s"] is None:
        return "no schedule"
    full = f", a full one every {duration(job['full_every_s'])}" if job["full_every_s"] else ""
    return f"every {duration(job['every_s'])}{full}"


def _time(timestamp: str) -> str:
    return rfc3339(parse_timestamp(timestamp))
