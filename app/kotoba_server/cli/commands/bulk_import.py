"""Import command, ``kotoba import``: option checks and wiring.

Exit codes: 0 all rows imported; 1 failed; 2 usage error; 3 finished, but some rows failed; 130
interrupted. After 1 and 130, the same command resumes.
"""

import asyncio
import sqlite3
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import orjson

from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.api import Api, GaveUp
from kotoba_server.connection.credentials import credentials
from kotoba_server.importer.ledger import Ledger, LedgerFailed
from kotoba_server.importer.loading.bulk_load import BulkLoad
from kotoba_server.importer.loading.disk_space import warning_for_files
from kotoba_server.importer.loading.loader import (
    CONNECTIONS,
    FileReport,
    Loader,
    TooManyFailures,
    Update,
)
from kotoba_server.importer.loading.merge_operations import Merges
from kotoba_server.importer.loading.summary import (
    Outcome,
    causes_of,
    failure_lines,
    json_of,
    print_json,
    print_table,
)
from kotoba_server.importer.loading.unique_keys import find_keys, known_keys
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.options import ImportOptions
from kotoba_server.importer.planning.derived import Identified, Input, identify
from kotoba_server.importer.planning.foreign_keys import foreign_keys
from kotoba_server.importer.planning.inputs import sources_of
from kotoba_server.importer.planning.merge_keys import MergeKeys, merge_keys
from kotoba_server.importer.planning.missing_nodes import (
    missing_nodes,
    refuse_floats_as_ids,
    require_ends,
)
from kotoba_server.importer.planning.preview import (
    dry_run,
    print_detected,
    print_hints,
)
from kotoba_server.importer.progress import Meter, metered
from kotoba_server.importer.reading import check_header
from kotoba_server.importer.resume.graph_checks import GraphChecks
from kotoba_server.importer.resume.marked_rows import require_same_rows
from kotoba_server.importer.resume.reruns import Reruns
from kotoba_server.importer.resume.settled_types import SettledTypes
from kotoba_server.private_files import close_to_others, write_privately

__all__ = [
    "INCOMPLETE",
    "import_files",
    "load",
    "open_ledger",
    "prepare_files",
    "resumable",
    "target_of",
]

INCOMPLETE: Final = 3
_NO_KEYS: Final = MergeKeys({}, {})
_INTERRUPTED: Final = 130
_RESUME: Final = "run the same command to resume"


def import_files(url: str, options: ImportOptions) -> int:
    """Run the import and return the exit code."""
    sources, keys = sources_of(options), _keys(options)
    if options.dry_run:
        is_readable = dry_run(sources, options.foreign_keys, as_json=options.as_json)
        return 0 if is_readable else INCOMPLETE
    suffix = ".kotoba-update" if options.update else ".kotoba-state"
    state = options.state or _beside(sources[0].path, suffix)
    errors_path = prepare_files(state, options, sources)
    with resumable(state):
        for source in sources:  # check all first, so that a corrected command starts clean
            check_header(source)
        print_detected(sources)
        with open_ledger(state, errors_path) as ledger:
            outcome = asyncio.run(load(url, options, sources, ledger, keys))
        if options.update:
            state.unlink()  # the next update examines every row again
    if options.as_json:
        print_json(json_of(outcome, errors_path, update=options.update))
    else:
        print_table(outcome, errors_path, update=options.update, bulk=options.initial)
    print_hints([one.source for one in outcome.reports if isinstance(one.source, Source)])
    return INCOMPLETE if outcome.failed else 0


def prepare_files(state: Path, options: ImportOptions, sources: Sequence[Source]) -> Path:
    """Make the files that an import writes private, and return the path of the errors file."""
    errors_path = options.errors_file or _beside(state, ".errors.ndjson")
    _check_written([*(source.path for source in sources), state, errors_path])
    write_privately()
    try:
        close_to_others(state, _beside(state, "-wal"), _beside(state, "-shm"), errors_path)
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise CommandFailed(f"cannot use {error.filename}: {why}", exit_code=2) from None
    return errors_path


@contextmanager
def resumable(state: Path) -> Iterator[None]:
    """Turn whatever stops an import into CommandFailed."""
    try:
        yield
    except KeyboardInterrupt:
        raise CommandFailed(f"interrupted; {_RESUME}", exit_code=_INTERRUPTED) from None
    except GaveUp as error:
        raise CommandFailed(f"{error}; {_RESUME}") from None
    except (LedgerFailed, BadSource) as error:
        raise CommandFailed(str(error), exit_code=2) from None
    except sqlite3.OperationalError as error:
        is_full = getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL
        advice = "free some space there, and " if is_full else ""
        raise CommandFailed(f"{state}: {error}; {advice}{_RESUME}") from None


@contextmanager
def open_ledger(state: Path, errors_path: Path) -> Iterator[Ledger]:
    """Yield the ledger, and list its failed rows however the import ends."""
    with closing(Ledger(state)) as ledger:
        try:
            yield ledger
        finally:
            _write_errors(ledger, errors_path)


@asynccontextmanager
async def target_of(url: str, options: ImportOptions) -> AsyncIterator[tuple[Api, Meter]]:
    """Yield a client of the database to import into, and the progress display."""
    credentials()  # the progress bar would erase a password prompt
    with metered(quiet=options.as_json) as meter:
        async with Api(url, patience_s=options.patience_s, waiting=meter.waiting) as api:
            await api.wait_for_cluster()
            yield api, meter


async def load(
    url: str,
    options: ImportOptions,
    sources: Sequence[Source],
    ledger: Ledger,
    keys: MergeKeys | None = None,
) -> Outcome:
    """Import ``sources``, or what ``ledger`` says is left of them."""
    began = time.monotonic()
    inputs = _inputs_of(options, ledger, sources)
    async with target_of(url, options) as (api, meter):
        meter.comparing(sum(source.size for source in sources))
        identified = await identify(inputs, meter.compared)
        run = _Run(api, ledger, meter, options, identified)
        identities = {one.identity for one in identified}
        try:
            reports, known_before = await run.load(keys or _NO_KEYS)
        except TooManyFailures:
            for line in failure_lines(causes_of(ledger.chunks.errors(identities))):
                meter.note(line)
            raise
        causes = causes_of(ledger.chunks.errors(identities))
        return Outcome(reports, causes, time.monotonic() - began, api.retried, known_before)


def _inputs_of(options: ImportOptions, ledger: Ledger, sources: Sequence[Source]) -> list[Input]:
    inputs: list[Input] = [*sources, *foreign_keys(options.foreign_keys, sources, ledger)]
    if options.create_missing_nodes:
        inputs += missing_nodes(inputs, options.missing_labels, ledger)
    return inputs


class _Run:
    """The checks and the load of one command, in one of the three modes."""

    def __init__(
        self,
        api: Api,
        ledger: Ledger,
        meter: Meter,
        options: ImportOptions,
        identified: Sequence[Identified],
    ) -> None:
        self._api = api
        self._ledger = ledger
        self._meter = meter
        self._options = options
        self._identified = identified
        self._inputs = [one.input for one in identified]
        self._reruns = Reruns(api, ledger, meter, identified)
        self._loader = partial(
            Loader,
            api,
            ledger,
            meter,
            connections=options.connections or CONNECTIONS,
            chunk_rows=options.chunk_rows,
            errors_max=options.errors_max,
        )

    async def load(self, keys: MergeKeys) -> tuple[list[FileReport], int]:
        """Return the reports, and the number of rows whose ID an earlier file has."""
        if self._options.update:
            return await self._update(keys), 0
        if self._options.initial:
            return await self._bulk_load(), 0
        return await self._import()

    async def _settle_types(self, keys: MergeKeys = _NO_KEYS) -> None:
        """Call this once the ledger has forgotten whatever starts over."""
        graph = None if self._options.initial else GraphChecks(self._api)
        types = SettledTypes(graph, self._ledger, keys, self._meter.note)
        derive = partial(_inputs_of, self._options, self._ledger)
        self._identified = await types.settle(self._identified, derive)
        self._inputs = [one.input for one in self._identified]

    async def _import(self) -> tuple[list[FileReport], int]:
        options, ledger = self._options, self._ledger
        if options.again:  # Refuse before the state is forgotten.
            require_ends(self._inputs, lambda _: False)
        await self._reruns.before_import(again=options.again)
        require_same_rows(ledger, self._identified)
        await self._settle_types()
        await self._reruns.admit(self._identified, allow_duplicates=options.allow_duplicates)
        require_ends(self._inputs, ledger.names.has_space)
        is_resuming = ledger.files.has_unfinished()
        loader = self._loader()
        try:
            reports = await loader.load(self._identified)
        finally:
            for warning in loader.warnings:
                self._meter.note(warning)
        ledger.finish_again()
        if is_resuming:
            await self._reruns.after_resuming()
        return reports, loader.known_before

    async def _bulk_load(self) -> list[FileReport]:
        again = self._options.again or await self._reruns.before_bulk_load()
        require_ends(self._inputs, lambda space: not again and self._ledger.names.has_space(space))
        refuse_floats_as_ids(self._inputs)  # Refuse before the cluster is closed.
        bulk = BulkLoad(self._api, self._ledger, self._meter)
        await bulk.begin(again=again)
        require_same_rows(self._ledger, self._identified)
        await self._settle_types()
        is_starting = not self._ledger.files.records()
        if is_starting and (warning := warning_for_files(self._api.status, self._inputs)):
            self._meter.note(warning)
        chunk_rows = self._options.chunk_rows or bulk.chunk_rows
        connections = self._options.connections or bulk.connections(chunk_rows)
        loader = self._loader(carry=bulk.carry, chunk_rows=chunk_rows, connections=connections)
        return await bulk.load(loader, self._identified)

    async def _update(self, keys: MergeKeys) -> list[FileReport]:
        api, options, ledger = self._api, self._options, self._ledger
        if options.again:
            ledger.forget()
        ledger.require_no_bulk_load()
        await self._reruns.before_update()
        await self._settle_types(keys._replace(nodes=await known_keys(api, keys.nodes)))
        of_nodes = await find_keys(
            api,
            self._inputs,
            keys.nodes,
            patience_s=options.patience_s,
            waiting=self._meter.waiting,
        )
        require_ends(self._inputs, of_nodes.__contains__)
        newest = await api.request(
            "POST", "/v1/query", body={"query": {"kind": "find_nodes", "limit": 1}}
        )
        told = repr((sorted(options.node_keys), sorted(options.edge_keys)))
        update = Update(Merges(ledger, of_nodes, keys.edges), told, newest.json()["timestamp"])
        return await self._loader(update=update).load(self._identified)


def _write_errors(ledger: Ledger, path: Path) -> None:
    """Write all failed rows, including those of earlier runs, as JSON lines. If there are none,
    remove the file.
    """
    try:
        if not ledger.chunks.error_count():
            if path.is_file():  # not /dev/null
                path.unlink()
            return
        with path.open("wb") as stream:
            for name, error in ledger.chunks.errors():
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


def _keys(options: ImportOptions) -> MergeKeys:
    if options.update and options.initial:
        raise Misused("use --bulk for an empty database, or --update for one with data")
    if not options.update and (options.node_keys or options.edge_keys):
        raise Misused("--node-key and --edge-key go with --update")
    if options.missing_labels and not options.create_missing_nodes:
        raise Misused("--missing-label goes with --create-missing-nodes")
    return merge_keys(options)


def _beside(path: Path, suffix: str) -> Path:
    return path.with_name(path.name + suffix)
