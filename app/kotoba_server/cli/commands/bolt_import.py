"""``kotoba import --from``: copies a running Bolt database. Its exit codes are those of an import.

The steps are: read the schema and a snapshot of the source, import its files, create indexes and
constraints, and compare counts. A later run continues with the same snapshot for as long as the
target may have rows of it, so it writes no row twice, whatever has happened to the source.
"""

import asyncio
import re
import time
from dataclasses import fields, replace
from pathlib import Path
from typing import Any, Final, NamedTuple

from rich.console import Console
from rich.table import Table

from cluster_core.common.config import LimitConfig
from kotoba_server.cli.commands.bulk_import import (
    INCOMPLETE,
    load,
    open_ledger,
    prepare_files,
    resumable,
    target_of,
)
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api
from kotoba_server.connection.database import database, program
from kotoba_server.importer.bolt_source.address import Address, address_of
from kotoba_server.importer.bolt_source.connection import Connection, connected, retried
from kotoba_server.importer.bolt_source.counts import (
    Compared,
    Tally,
    compared,
    count_source,
    count_target,
)
from kotoba_server.importer.bolt_source.schema import Schema, create_schema, read_schema
from kotoba_server.importer.bolt_source.snapshot import Manifest, Snapshot
from kotoba_server.importer.ledger import Ledger
from kotoba_server.importer.loading.restore_progress import last_restore
from kotoba_server.importer.loading.summary import (
    Outcome,
    failure_lines,
    json_of,
    print_json,
    printable,
)
from kotoba_server.importer.options import ImportOptions
from kotoba_server.importer.progress import duration_text, metered
from kotoba_server.importer.resume.graph_checks import GraphChecks

__all__ = ["import_database"]

_OPTIONS: Final = frozenset(
    {
        *("from_url", "from_database", "from_user", "from_password_file"),
        *("state", "allow_duplicates", "initial", "chunk_rows", "connections"),
        *("errors_max", "errors_file", "patience_s", "as_json"),
    }
)
"""The options that apply; the others concern files."""
_DATABASE_ID: Final = "CALL db.info() YIELD id RETURN id"


class _Report(NamedTuple):
    manifest: Manifest
    outcome: Outcome
    counts: list[Compared]
    schema: Schema
    created: list[str]
    """The subject of each index and constraint that was copied."""

    @property
    def counts_differ(self) -> bool:
        return any(row.source != row.imported for row in self.counts)

    @property
    def omitted(self) -> list[str]:
        return [*self.manifest.omitted, *self.schema.omitted]

    @property
    def is_complete(self) -> bool:
        return not (self.outcome.failed or self.counts_differ or self.omitted)


def import_database(url: str, options: ImportOptions) -> int:
    """Run the import and return the exit code."""
    _refuse_file_options(options)
    address = address_of(options)
    state = options.state or _default_state(address)
    snapshot = Snapshot(state.with_name(f"{state.name}.snapshot"))
    errors_path = prepare_files(state, options, snapshot.sources)
    with (
        resumable(state),
        connected(address) as source,
        open_ledger(state, errors_path) as ledger,
    ):
        report = _Copy(url, options, address, source, snapshot, ledger).run()
    if options.as_json:
        print_json(_json_of(report, errors_path))
    else:
        _print_report(report, errors_path, snapshot)
    return 0 if report.is_complete else INCOMPLETE


def _refuse_file_options(options: ImportOptions) -> None:
    if options.again or options.update:
        raise CommandFailed(
            f"--from makes one copy and merges nothing; {_start_over()}", exit_code=2
        )
    defaults = ImportOptions()
    names = (option.name for option in fields(options) if option.name not in _OPTIONS)
    if any(getattr(options, name) != getattr(defaults, name) for name in names):
        why = "--from takes no files, no options for reading files, and no --dry-run"
        raise CommandFailed(why, exit_code=2)


def _start_over() -> str:
    return f"for a new copy, first empty the database with {program()} delete --all"


def _default_state(address: Address) -> Path:
    words = re.findall(r"[\w.]+", f"{address.place} to {database() or 'neo4j'}")
    return Path(f"{'-'.join(words)}.kotoba-state")


class _Copy:
    """One run. The driver blocks, so the source is read between the phases that use the target."""

    def __init__(
        self,
        url: str,
        options: ImportOptions,
        address: Address,
        source: Connection,
        snapshot: Snapshot,
        ledger: Ledger,
    ) -> None:
        self._url = url
        self._options = options
        self._address = address
        self._source = source
        self._snapshot = snapshot
        self._ledger = ledger

    def run(self) -> _Report:
        began = time.monotonic()
        source_ids = (str(row["id"]) for row in self._source.listing(_DATABASE_ID) or ())
        manifest = asyncio.run(self._manifest(next(source_ids, None)))
        schema = read_schema(self._source)
        if not manifest.read_at:
            self._take_snapshot(manifest, schema)
        outcome = Outcome([], [], 0.0, 0, 0) if manifest.is_loaded else self._load(manifest)
        created, in_target = asyncio.run(self._finish(schema))
        in_source = retried(lambda: count_source(self._source))
        counts = compared(in_source, in_target, manifest.existing)
        outcome = outcome._replace(seconds=time.monotonic() - began)
        return _Report(manifest, outcome, counts, schema, created)

    def _take_snapshot(self, manifest: Manifest, schema: Schema) -> None:
        """Read the graph, and announce what will be missing before the long load."""
        entity_bytes_max = asyncio.run(self._entity_bytes_max())
        with metered(quiet=self._options.as_json) as meter:
            self._snapshot.take(self._source, manifest, meter, entity_bytes_max)
            for omission in (*manifest.omitted, *schema.omitted):
                meter.note(f"leaving out {printable(omission)}")

    async def _entity_bytes_max(self) -> int:
        if self._options.initial:  # A bulk load applies the default limits.
            return LimitConfig().entity_bytes_max
        async with target_of(self._url, self._options) as (api, _):
            return int(api.status["entity_bytes_max"])

    async def _manifest(self, source_id: str | None) -> Manifest:
        """Return the manifest of the import to resume, or a new one. Raises CommandFailed."""
        async with target_of(self._url, self._options) as (api, meter):
            ledger, earlier = self._ledger, self._snapshot.manifest()
            if earlier is not None and await self._is_in_use(earlier, api):
                self._require_same_source(earlier, source_id)
                step = "checking" if earlier.is_loaded else "resuming"
                meter.note(f"{step} the import of the source as it was at {earlier.read_at}")
                return earlier
            info = await api.request("POST", "/v1/cypher", body={"statement": _DATABASE_ID})
            if info.json()["rows"] == [[source_id]]:
                why = f"{self._address} is the database to import into; choose another with --url"
                raise CommandFailed(f"{why} or --database", exit_code=2)
            is_empty = not await GraphChecks(api).has_any("nodes")
            if not (is_empty or self._options.allow_duplicates):
                raise CommandFailed(
                    f"the database has data, and {ledger.path} has no import to resume. To add "
                    f"the source's graph to it, give --allow-duplicates; {_start_over()}",
                    exit_code=2,
                )
            if reason := self._reason_to_keep_state(earlier, api.graph_id, is_empty=is_empty):
                raise CommandFailed(f"{ledger.path} {reason}", exit_code=2)
            ledger.forget()
            existing = {} if is_empty else await count_target(api)
            place, target = self._address.place, api.graph_id
            return Manifest(source=place, source_id=source_id, target=target, existing=existing)

    def _require_same_source(self, manifest: Manifest, source_id: str | None) -> None:
        origin = manifest.source.rstrip("/")
        if manifest.source == self._address.place:
            if manifest.source_id == source_id or None in (manifest.source_id, source_id):
                return
            origin = f"another database at {origin}"
        why = f"{self._ledger.path} belongs to an import from {origin}"
        raise CommandFailed(f"{why}; use another --state, or {_start_over()}", exit_code=2)

    def _reason_to_keep_state(
        self, manifest: Manifest | None, graph_id: str, *, is_empty: bool
    ) -> str | None:
        """Return why a new copy must not replace a state that it cannot resume, if at all."""
        ledger = self._ledger
        if not ledger.files.records():
            return None
        if manifest is None and self._options.state:
            return "belongs to another import; use another --state"
        if ledger.cluster_id == graph_id:
            lost = f"has imported rows, but {self._snapshot.folder} is lost; {_start_over()}"
            return lost if manifest is None and not is_empty else None
        is_between_files = len(ledger.files.records()) < len(self._snapshot.sources)
        has_more = is_between_files or ledger.files.has_unfinished()
        if manifest is not None and (has_more or ledger.is_unfinished_bulk_load):
            return (
                "belongs to an unfinished import into another cluster or database. Resume it "
                "with its --url and --database, use another --state, or delete that file"
            )
        return None

    async def _is_in_use(self, manifest: Manifest, api: Api) -> bool:
        """Return whether the target may have rows of the snapshot, or is about to get some."""
        ledger = self._ledger
        if manifest.target != api.graph_id:
            return False
        if ledger.is_unfinished_bulk_load:  # The database is closed to queries.
            status = await last_restore(api)
            return status is not None and status["state"] != "given_up"
        records = ledger.files.records()
        if not records:
            return False
        is_written = any(ledger.chunks.counts(record.file).written for record in records)
        if ledger.files.has_unfinished() and not is_written:  # Chunks may be on their way.
            return True
        return await GraphChecks(api).has_any("nodes")

    def _load(self, manifest: Manifest) -> Outcome:
        # The target was checked as a whole, so rows need not be compared with it.
        options = replace(self._options, allow_duplicates=True)
        outcome = asyncio.run(load(self._url, options, self._snapshot.sources, self._ledger))
        if not outcome.failed:
            self._snapshot.finish(manifest)
        return outcome

    async def _finish(self, schema: Schema) -> tuple[list[str], Tally]:
        async with target_of(self._url, self._options) as (api, meter):
            created = await create_schema(api, schema, meter)
            meter.begin("counting", None)
            return [definition.subject for definition in created], await count_target(api)


def _json_of(report: _Report, errors_path: Path) -> dict[str, Any]:
    return json_of(report.outcome, errors_path, update=False) | {
        "read_at": report.manifest.read_at,
        "counts": [row._asdict() for row in report.counts],
        "indexes": report.created.count("index"),
        "constraints": report.created.count("constraint"),
        "not_carried_over": [*report.omitted, *report.schema.remarks],
        "is_complete": report.is_complete,
    }


def _print_report(report: _Report, errors_path: Path, snapshot: Snapshot) -> None:
    console = Console(highlight=False, markup=False, emoji=False)
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    table.add_column("label or type", overflow="fold")
    for name in ("source", "imported", ""):
        table.add_column(name, justify="right", no_wrap=True)
    for pattern, source, imported in report.counts:
        remark = "" if source == imported else "differs"
        table.add_row(printable(pattern), f"{source:,}", f"{imported:,}", remark)
    console.print(table)
    indexes, constraints = map(report.created.count, ("index", "constraint"))
    console.print(
        f"\n{duration_text(report.outcome.seconds)}, {indexes} index{'es' * (indexes != 1)}, "
        f"{constraints} constraint{'s' * (constraints != 1)}"
    )
    lines = []
    if missing := [*report.omitted, *report.schema.remarks]:
        lines += ["not carried over:", *(f"  {printable(line)}" for line in missing)]
    if report.outcome.failed:
        lines.append(f"some rows failed, see {errors_path}; the rows are in {snapshot.folder}")
        lines += failure_lines(report.outcome.causes)
    elif report.counts_differ:
        lines.append(
            f"the counts differ: a database has changed since {report.manifest.read_at}, when the "
            f"source was read; {_start_over()}"
        )
    if lines:
        console.print("\n".join(lines), style="yellow", soft_wrap=True)
