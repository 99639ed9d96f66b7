"""Import command, ``kotoba import``: option checks, wiring and the final summary.

Exit codes: 0 all rows imported; 1 failed; 2 usage error; 3 finished, but some rows failed; 130
interrupted. After 1 and 130, the same command resumes.
"""

from __future__ import annotations

import asyncio
import sqlite3
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NamedTuple

import orjson
from rich.console import Console
from rich.table import Table

from kotoba_server.cli.bulk_io.bulk_load import CHUNK_ROWS as PAGE_ROWS
from kotoba_server.cli.bulk_io.bulk_load import PAGES_AT_ONCE, BulkLoad
from kotoba_server.cli.bulk_io.columns import BadColumn, Column, parse_column
from kotoba_server.cli.bulk_io.inputs import InputOptions, sources_of
from kotoba_server.cli.bulk_io.ledger import Ledger, LedgerFailed
from kotoba_server.cli.bulk_io.loader import CONNECTIONS, FileReport, Loader, Update
from kotoba_server.cli.bulk_io.merge_operations import Keys, Merges
from kotoba_server.cli.bulk_io.progress import Meter, duration_text, metered
from kotoba_server.cli.bulk_io.sources import BadSource, Source
from kotoba_server.cli.bulk_io.unique_keys import find_keys
from kotoba_server.cli.connection.api import Api, GaveUp
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.private_files import close_to_others, write_privately

__all__ = ["ImportOptions", "import_files"]

_ROWS_FAILED: Final = 3
_INTERRUPTED: Final = 130


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportOptions(InputOptions):
    """The command's options."""

    state: Path | None = None
    again: bool = False
    initial: bool = False
    node_keys: Sequence[str] = ()
    """Like ``edge_keys``, only with ``update``: ``LABEL=PROPERTY[,PROPERTY]``."""
    edge_keys: Sequence[str] = ()
    chunk_rows: int | None = None
    connections: int | None = None
    errors_max: int | None = None
    errors_file: Path | None = None
    patience_s: float = 300.0
    as_json: bool = False


@dataclass(slots=True)
class _Outcome:
    reports: list[FileReport]
    seconds: float
    retried: int
    known_before: int

    @property
    def failed(self) -> int:
        return sum(report.failed for report in self.reports)


def import_files(url: str, options: ImportOptions) -> int:
    """Run the import and return the exit code."""
    sources, keys = sources_of(options), _keys(options)
    suffix = ".kotoba-update" if options.update else ".kotoba-state"
    state = options.state or _beside(sources[0].path, suffix)
    errors_path = options.errors_file or _beside(state, ".errors.ndjson")
    _check_written([*(source.path for source in sources), state, errors_path])
    write_privately()
    try:
        close_to_others(state, _beside(state, "-wal"), _beside(state, "-shm"), errors_path)
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise CommandFailed(f"cannot use {error.filename}: {why}", exit_code=2) from None
    try:
        for source in sources:  # check all first, so that a corrected command starts clean
            source.check_header()
        ledger = Ledger(state)
        try:
            if options.again and not options.initial:  # a bulk load asks the cluster first
                ledger.forget()
            if not options.initial:
                ledger.require_no_bulk_load()
            outcome = asyncio.run(_load(url, options, sources, keys, ledger))
        finally:
            _write_errors(ledger, errors_path)
            ledger.close()
        if options.update:
            state.unlink()  # the next update examines every row again
    except KeyboardInterrupt:
        raise CommandFailed(
            "interrupted; the same command goes on from here", exit_code=_INTERRUPTED
        ) from None
    except GaveUp as error:
        raise CommandFailed(f"{error}; the same command goes on from here") from None
    except (LedgerFailed, BadSource) as error:
        raise CommandFailed(str(error), exit_code=2) from None
    except sqlite3.OperationalError as error:
        raise CommandFailed(f"{state}: {error}; the same command goes on from here") from None
    _tell(outcome, errors_path, options)
    return _ROWS_FAILED if outcome.failed else 0


async def _load(
    url: str, options: ImportOptions, sources: Sequence[Source], keys: _Keys, ledger: Ledger
) -> _Outcome:
    began = time.monotonic()
    with metered(quiet=options.as_json) as meter:
        async with Api(url, patience_s=options.patience_s, waiting=meter.waiting) as api:
            update = None
            if options.update:
                update = await _update(api, options, sources, keys, ledger, meter)
            first = BulkLoad(api, ledger, meter) if options.initial else None
            if first is not None:
                await first.begin(again=options.again)
            loader = Loader(
                api,
                ledger,
                meter,
                connections=options.connections or (PAGES_AT_ONCE if first else CONNECTIONS),
                chunk_rows=options.chunk_rows or (PAGE_ROWS if first else None),
                errors_max=options.errors_max,
                update=update,
                carry=None if first is None else first.carry,
            )
            reports = await (loader.load(sources) if first is None else first.load(loader, sources))
            seconds = time.monotonic() - began
            return _Outcome(reports, seconds, api.retried, loader.known_before)


async def _update(
    api: Api,
    options: ImportOptions,
    sources: Sequence[Source],
    keys: _Keys,
    ledger: Ledger,
    meter: Meter,
) -> Update:
    of_nodes = await find_keys(
        api, sources, keys.nodes, patience_s=options.patience_s, waiting=meter.waiting
    )
    newest = await api.request(
        "POST", "/v1/query", body={"query": {"kind": "find_nodes", "limit": 1}}
    )
    told = repr((sorted(options.node_keys), sorted(options.edge_keys)))
    return Update(Merges(ledger, of_nodes, keys.edges), told, newest.json()["timestamp"])


def _write_errors(ledger: Ledger, path: Path) -> None:
    """Write all failed rows, including those of earlier runs, as JSON lines. If there are none,
    remove the file.
    """
    try:
        if not ledger.error_count():
            if path.is_file():  # not /dev/null
                path.unlink()
            return
        with path.open("wb") as stream:
            for name, error in ledger.errors():
                row = {"file": name, "line": error.line, "code": error.code, "detail": error.detail}
                stream.write(orjson.dumps(row, option=orjson.OPT_APPEND_NEWLINE))
    except OSError as failed:
        why = (failed.strerror or str(failed)).lower()
        raise CommandFailed(f"cannot list the rows that failed in {path}: {why}") from None


# Options


def _check_written(paths: Sequence[Path]) -> None:
    """Check that the last two paths, which are written and may be deleted, occur only once."""
    *_, state, errors = places = [path.resolve() for path in paths]
    for option, place in (("--state", state), ("--errors-file", errors)):
        if places.count(place) > 1:
            raise CommandFailed(f"{option}: {place} is used for something else", exit_code=2)


class _Keys(NamedTuple):
    """The merge keys of ``--update``."""

    nodes: Keys
    edges: Keys


def _keys(options: ImportOptions) -> _Keys:
    if options.update and options.initial:
        raise Misused("use --bulk for an empty cluster, or --update for one with data")
    if not options.update and (options.node_keys or options.edge_keys):
        raise Misused("--node-key and --edge-key go with --update")
    return _Keys(
        dict(_key("--node-key", text) for text in options.node_keys),
        dict(_key("--edge-key", text) for text in options.edge_keys),
    )


def _key(option: str, text: str) -> tuple[str, list[Column]]:
    label, _, names = text.partition("=")
    try:
        columns = [parse_column(name) for name in names.split(",") if label and name]
    except BadColumn as error:
        raise CommandFailed(f"{option}: {error}", exit_code=2) from None
    if not columns or any(column.role != "property" for column in columns):
        why = f"{text!r} is not like LABEL=PROPERTY or LABEL=PROPERTY,PROPERTY"
        raise CommandFailed(f"{option}: {why}", exit_code=2)
    return label, columns


def _beside(path: Path, suffix: str) -> Path:
    return path.with_name(path.name + suffix)


# Summary


def _tell(outcome: _Outcome, errors_path: Path, options: ImportOptions) -> None:
    if options.as_json:
        document = _document(outcome, errors_path, update=options.update)
        print(orjson.dumps(document, option=orjson.OPT_INDENT_2).decode())
        return
    console = Console(highlight=False)
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    table.add_column("file")
    columns = _counts(outcome.reports[0], update=options.update)
    for name in columns:
        table.add_column(name, justify="right")
    table.add_column("")
    for report in outcome.reports:
        counts = _counts(report, update=options.update).values()
        again = "was done before" if report.again else ""
        table.add_row(report.source.path.name, *(f"{count:,}" for count in counts), again)
    console.print(table)
    rows = sum(report.rows for report in outcome.reports if not report.again)
    if rows:
        rate = rows / max(outcome.seconds, 1e-3)
        console.print(f"\n{duration_text(outcome.seconds)}, {rate:,.0f} rows/s")
    elif options.initial:
        console.print("\nnothing was left to do for these files, and the cluster is open")
    else:
        console.print("\nnothing was left to do; --again imports the files once more")
    if outcome.failed:
        rows_failed = f"{outcome.failed:,} row{'s' * (outcome.failed != 1)} failed"
        console.print(f"{rows_failed}, see {errors_path}", style="yellow")
    if outcome.known_before:
        console.print(
            f"{outcome.known_before:,} of them are nodes that were imported before; to change "
            "these to what the file says, type the same command with --update",
            style="yellow",
        )


def _counts(report: FileReport, *, update: bool) -> dict[str, int]:
    counts = report.counts
    if not update:
        return {"rows": counts.rows, "written": counts.written, "failed": report.failed}
    return {
        "rows": counts.rows,
        "created": counts.created,
        "changed": counts.changed,
        "unchanged": counts.written - counts.created - counts.changed,
        "failed": report.failed,
    }


def _document(outcome: _Outcome, errors_path: Path, *, update: bool) -> dict[str, Any]:
    return {
        "seconds": round(outcome.seconds, 3),
        "requests_repeated": outcome.retried,
        "errors": outcome.failed,
        "errors_file": str(errors_path) if outcome.failed else None,
        "files": [
            {
                "file": str(report.source.path),
                "kind": report.source.kind,
                **_counts(report, update=update),
                "was_done_before": report.again,
            }
            for report in outcome.reports
        ],
    }
