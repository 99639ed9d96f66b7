"""Rerun checks: compare the state file and the input files with the graph, before any write.

The state file records what was written, but the graph may have changed since, and the state file
may be lost. So the graph is asked:

================================  ================================================================
An imported file's rows are gone  The ledger forgets the file, which is imported again.
Only some of them are gone        The import stops.
Rows were appended to a file      Only those are imported.
A file repeats an earlier import  The import stops. This covers an edited file, other options and
                                  a lost state file.
Another file overlaps the graph   It is imported, with a warning.
The graph has a failed edge       The edge is not retried.
================================  ================================================================

Every row of edges is checked. Nodes and deletions are checked by samples, which cover small files
entirely, because a search for nodes may scan their label. Deletions are also found by counting.
"""

import asyncio
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple

from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api
from kotoba_server.importer.ledger import FileRecord, Ledger
from kotoba_server.importer.model.rows import ColumnBatch, EdgeRow, NodeRow, Row, Rows
from kotoba_server.importer.model.sources import Kind
from kotoba_server.importer.planning.derived import (
    Identified,
    chunks_of,
    file_of,
    first_rows,
    identity_of,
    title_of,
)
from kotoba_server.importer.progress import Meter
from kotoba_server.importer.resume.graph_checks import GraphChecks, Match

__all__ = ["Reruns"]

_SAMPLE_ROWS: Final = 1_000
_SCAN_ROWS: Final = 5_000
_LABELS_MAX: Final = 100
_UPDATE: Final = "Add --update to merge the files into the graph"
_AGAIN: Final = "--again to import a second copy of everything"

_ADVICE: Final = "Next time, merge rows with --update, after removing the duplicates"


class _Survey(NamedTuple):
    sample: list[Row]
    """Evenly spaced rows."""
    labels: set[str | None]
    """The first label of each row, until there are more than ``_LABELS_MAX``."""
    rows: int


@dataclass(slots=True)
class _Overlap:
    """How many of a file's checked rows resemble entities of the graph."""

    checked: int = 0
    similar: int = 0
    equal: int = 0
    first_line: int = 0

    def add(self, checked: int, matches: Sequence[Match]) -> None:
        self.checked += checked
        self.similar += len({match.line for match in matches})
        self.equal += len({match.line for match in matches if match.is_equal})
        self.first_line = self.first_line or min((match.line for match in matches), default=0)

    def is_majority(self, rows: int) -> bool:
        return 2 * rows > self.checked

    def counts(self, rows: int) -> str:
        return f"{rows:,} of {self.checked:,} rows checked, first on line {self.first_line}"


class Reruns:
    """The checks for one command. What they decide is printed through ``meter``."""

    def __init__(
        self,
        api: Api,
        ledger: Ledger,
        meter: Meter,
        inputs: Sequence[Identified],
    ) -> None:
        self._graph_id = api.graph_id
        self._graph = GraphChecks(api)
        self._ledger = ledger
        self._meter = meter
        self._inputs = inputs
        self._note = meter.note
        self._identities = [one.identity for one in inputs]
        self._records: list[FileRecord | None] = []
        self._may_overlap = False

    async def before_import(self, *, again: bool) -> None:
        """Make the ledger forget what the graph has lost. Raises CommandFailed or LedgerFailed."""
        ledger = self._ledger
        if again and not ledger.is_resuming_again(self._graph_id, self._identities):
            ledger.begin_again(self._identities)
        ledger.require_no_bulk_load()
        ledger.require_no_update()
        is_empty = not await self._graph.has_any("nodes")
        if is_empty:
            self._forget_emptied()
        ledger.bind(self._graph_id)
        records = [await self._record_of(one) for one in self._inputs]
        if not is_empty and not ledger.files.has_unfinished():
            records = await self._without_deleted(records)
        ledger.files.check_order(self._identities)
        self._records = records
        self._may_overlap = not (is_empty or again)

    async def admit(self, inputs: Sequence[Identified], *, allow_duplicates: bool) -> None:
        """Check for duplicates, after :meth:`before_import`. ``inputs`` have their final types."""
        ledger, records = self._ledger, self._records
        self._inputs = inputs
        if self._may_overlap and not allow_duplicates:
            for one, record in zip(self._inputs, records, strict=True):
                await self._check_overlap(one, record)
        for one, record in zip(self._inputs, records, strict=True):
            if record is not None and record.identity != one.identity:
                ledger.files.mark_appended(record.file, one.identity)
        ledger.files.admit(self._identities)

    async def before_update(self) -> None:
        """Restart an interrupted update if some of what it wrote was deleted."""
        ledger = self._ledger
        for record in ledger.files.records() if ledger.is_update else ():
            witnesses = ledger.chunks.witnesses(record.file)
            if await self._graph.count_existing(witnesses) < len(witnesses):
                ledger.forget()
                return

    async def before_bulk_load(self) -> bool:
        """Return True if the load must start over. Raises CommandFailed if it cannot go on."""
        ledger = self._ledger
        records = ledger.files.records()
        if records and ledger.cluster_id not in (None, self._graph_id):
            self._keep_copy()
            return True
        known = {record.identity for record in records}
        new = [one for one in self._inputs if one.identity not in known]
        if ledger.is_finished_bulk_load:
            if new:
                raise _refused(
                    f"{title_of(new[0].input)} was not part of the finished bulk load in this "
                    "form, and --bulk needs a new cluster. Run the command without --bulk"
                )
            if deleted := await self._deleted_since():
                raise _refused(
                    f"{deleted}, and --bulk needs a new cluster. Run the command without --bulk"
                )
        elif changed := next(filter(self._has_known_name, new), None):
            raise _refused(
                f"{title_of(changed.input)} or its options changed during an unfinished import; "
                "restore them, or restart with --again"
            )
        return False

    async def after_resuming(self) -> None:
        """Raise CommandFailed if rows of earlier runs were deleted before this one."""
        if deleted := await self._deleted_since():
            raise CommandFailed(f"the import is complete, but {deleted}. {_UPDATE}")

    # What the ledger knows

    def _forget_emptied(self) -> None:
        """Start over in an empty graph, unless the first chunks may still be on their way."""
        ledger = self._ledger
        records = ledger.files.records()
        if ledger.cluster_id not in (None, self._graph_id):
            self._keep_copy()
        elif any(ledger.chunks.counts(record.file).written for record in records):
            self._note("the graph was emptied since the last import; importing from the start")
        elif all(record.done or record.identity in self._identities for record in records):
            return
        ledger.forget()

    def _keep_copy(self) -> None:
        copy = self._ledger.copy_for_cluster()
        self._note(f"the last import was into another cluster or database; its state is in {copy}")

    async def _record_of(self, one: Identified) -> FileRecord | None:
        """Return the record of this input, or of the input as it was before rows were appended."""
        records = self._ledger.files.records()
        if same := next((record for record in records if record.identity == one.identity), None):
            return same
        file = file_of(one.input)
        for record in records:
            is_shorter = record.size is not None and record.size < one.size and not file.files
            if not (record.done and is_shorter and _name_in(record) == file.path.name):
                continue
            assert record.size is not None
            if record.identity not in self._identities and _is_line_end(file.path, record.size):
                start = await file.identity(lambda _: None, record.size)
                if identity_of(one.input, start) == record.identity:
                    return record
        return None

    def _has_known_name(self, one: Identified) -> bool:
        """Return whether a file of this name was imported, and is not among the inputs."""
        return any(
            _name_in(record) == file_of(one.input).path.name
            for record in self._ledger.files.records()
            if record.identity not in self._identities
        )

    # Deleted data

    async def _without_deleted(self, records: list[FileRecord | None]) -> list[FileRecord | None]:
        """Forget the files of which nothing is left. Raises CommandFailed if a part is left."""
        kept: list[tuple[Identified, FileRecord]] = []
        gone: dict[int, str] = {}
        for one, record in zip(self._inputs, records, strict=True):
            if record is not None and await self._is_gone(one, record):
                gone[record.file] = title_of(one.input)
            elif record is not None:
                kept.append((one, record))
        if deleted := await self._deleted_among(kept):
            raise _refused(f"{deleted}. {_UPDATE}, or {_AGAIN}")
        for file, title in gone.items():
            self._note(f"the rows of {title} were deleted from the graph; importing them again")
            self._ledger.files.forget(file)
        for file in self._ledger.names.files_with_ids() - {record.file for _, record in kept}:
            witnesses = self._ledger.chunks.witnesses(file)
            if witnesses and not await self._graph.count_existing(witnesses):
                self._ledger.files.forget(file)
        return [None if record is None or record.file in gone else record for record in records]

    async def _is_gone(self, one: Identified, record: FileRecord) -> bool:
        """Return True only if it is certain that none of the file's rows is left."""
        written = self._ledger.chunks.counts(record.file).written
        witnesses = self._ledger.chunks.witnesses(record.file)
        if not written or await self._graph.count_existing(witnesses[:1]):
            return False
        if await self._graph.count_existing(witnesses):
            return False
        if len(witnesses) == written:
            return True
        labels = (await self._survey(one)).labels
        return not await self._has_any(one, labels)

    async def _deleted_since(self) -> str | None:
        records = {record.identity: record for record in self._ledger.files.records()}
        known = [(one, records[one.identity]) for one in self._inputs if one.identity in records]
        return await self._deleted_among(known)

    async def _deleted_among(self, known: Sequence[tuple[Identified, FileRecord]]) -> str | None:
        """Describe a deletion of rows that these files wrote, if there was one."""
        sampled: set[Kind] = set()
        for one, record in known:
            witnesses = self._ledger.chunks.witnesses(record.file)
            if await self._graph.count_existing(witnesses) < len(witnesses):
                return f"{one.input.kind} imported from {title_of(one.input)} have been deleted"
            if self._ledger.chunks.counts(record.file).written > len(witnesses):
                sampled.add(one.input.kind)
        for kind in sorted(sampled):
            files = {record.file for one, record in known if one.input.kind == kind}
            total = sum(self._ledger.chunks.counts(file).written for file in files)
            left = await self._graph.count(kind)
            if left is not None and left < total:
                return f"{total:,} {kind} were imported, and only {left:,} are in the graph"
        return None

    # Duplicates

    async def _check_overlap(self, one: Identified, record: FileRecord | None) -> None:
        """Warn if the graph has rows that this run would write. Raises CommandFailed if the file
        repeats an earlier import.
        """
        ledger = self._ledger
        is_new = not ledger.files.is_admitted(one.identity)
        if record is not None and record.done and not ledger.chunks.counts(record.file).written:
            is_new, record = not ledger.files.has_unfinished(), None  # It starts again.
        if record is not None and ledger.chunks.may_retry(record.file):
            await self._drop_settled_retries(one, record.file)
        if not is_new:
            return
        after_line = 0 if record is None else record.last_line
        is_edited = record is None and self._is_edited(one)
        if one.input.kind == "edges":
            await self._check_edges(one, after_line, is_edited=is_edited)
        else:
            await self._check_nodes(one, after_line, is_edited=is_edited)

    def _is_edited(self, one: Identified) -> bool:
        """Return whether the input seems to be another version or format of an imported file."""
        path = file_of(one.input).path
        records = self._ledger.files.records()
        earlier = (Path(r.name) for r in records if r.identity not in self._identities)
        return any(
            other.stem == path.stem and (not other.exists() or other.parent.samefile(path.parent))
            for other in earlier
        )

    def _judge(self, one: Identified, overlap: _Overlap, *, is_edited: bool) -> None:
        """Stop a repetition of an import, and warn of any other overlap.

        The state file recognizes a repetition by the file's name, if most rows are in the graph.
        Without a state, all rows must be, and more than one.
        """
        title, kind = title_of(one.input), one.input.kind
        rows = overlap.similar if is_edited and kind == "edges" else overlap.equal
        is_whole = overlap.similar == overlap.checked > 1 and not self._ledger.files.records()
        found = f"{title}: the graph already has {kind} of this file ({overlap.counts(rows)})"
        if overlap.is_majority(rows) and (is_edited or is_whole):
            raise self._repetition(found, is_edited=is_edited)
        if rows:
            self._note(f"warning: {found}; they are added again. {_ADVICE}")
        elif overlap.similar and kind == "nodes":
            self._note(
                f"warning: {title}: the graph has nodes with the same IDs and other values "
                f"({overlap.counts(overlap.similar)}); these rows become further nodes. {_ADVICE}"
            )

    def _repetition(self, found: str, *, is_edited: bool) -> CommandFailed:
        cause = f"{self._ledger.path} has no record of an earlier import"
        if is_edited:
            cause = "the file or its options changed since its import"
        return _refused(
            f"{found}; {cause}. Nothing was written. {_UPDATE}, --allow-duplicates to add these "
            f"rows anyway, or {_AGAIN}"
        )

    async def _drop_settled_retries(self, one: Identified, file: int) -> None:
        """Keep a failed edge from being retried if it was added in another way."""
        for rows in self._checked_chunks(one, 0):
            failed = self._ledger.chunks.failed_lines(file, rows[0].line, rows[-1].line)
            matches = await self._matching_edges(one, (r for r in rows if r.line in failed))
            if matches is None:
                raise _unchecked(one)
            self._ledger.chunks.cancel_retries(
                file, [match.line for match in matches if match.is_equal]
            )

    async def _check_edges(self, one: Identified, after_line: int, *, is_edited: bool) -> None:
        if not await self._graph.has_any("edges"):
            return
        overlap = _Overlap()
        for rows in self._checked_chunks(one, after_line):
            matches = await self._matching_edges(one, rows)
            if matches is None and is_edited:
                raise _unchecked(one)
            if matches is None:
                title = title_of(one.input)
                self._note(f"could not check whether the graph already has the edges of {title}")
                return
            counted = [match for match in matches if match.is_equal or is_edited]
            overlap.add(sum(isinstance(row, EdgeRow) for row in rows), counted)
        self._judge(one, overlap, is_edited=is_edited)

    def _checked_chunks(self, one: Identified, after_line: int) -> Iterator[list[Row]]:
        self._meter.begin(f"checking {title_of(one.input)}", float(one.size))
        for chunk, position in chunks_of(one.input, _SCAN_ROWS):
            if rows := list(chain.from_iterable(_after(some, after_line) for some in chunk)):
                yield rows
            self._meter.advance(float(position), len(rows))

    async def _matching_edges(self, one: Identified, rows: Iterable[Row]) -> list[Match] | None:
        """Return None if the cluster cannot answer."""
        ledger = self._ledger
        await asyncio.sleep(0)  # Keeps Ctrl-C responsive.
        edges = [row for row in rows if isinstance(row, EdgeRow)]
        if not await self._has_any(one, set(map(_label_of, edges))):
            return []
        ends = [(ledger.names.cid_of(e.source), ledger.names.cid_of(e.target)) for e in edges]
        known = [(edge, a, b) for edge, (a, b) in zip(edges, ends, strict=True) if a and b]
        return await self._graph.matching_edges(known)

    async def _check_nodes(self, one: Identified, after_line: int, *, is_edited: bool) -> None:
        title = title_of(one.input)
        first = [row for row in first_rows(one.input) if isinstance(row, NodeRow)]
        if not await self._has_any(one, set(map(_label_of, first))):
            await self._warn_if_relabelled(one, first)
            return
        sample, _, rows = await self._survey(one, after_line)
        nodes = [row for row in sample if isinstance(row, NodeRow)]
        failing = {row.line for row in nodes if self._has_taken_id(one, row)}
        if failing and is_edited and one.input is file_of(one.input):
            counts = _Overlap(len(nodes), first_line=min(failing)).counts(len(failing))
            found = f"{title}: the graph already has nodes of this file ({counts})"
            raise self._repetition(found, is_edited=True)
        matches = await self._graph.matching_nodes([r for r in nodes if r.line not in failing])
        if matches is None:
            self._note(f"could not check whether the graph already has the nodes of {title}")
        elif matches:
            overlap = _Overlap()
            overlap.add(len(nodes), matches)
            self._judge(one, overlap, is_edited=is_edited)
        elif len(sample) < rows:
            self._note(
                f"{title}: only {len(sample):,} of {rows:,} rows were compared with the graph's "
                "nodes; if others may be there already, use --update"
            )
        else:
            await self._warn_if_relabelled(one, first)

    async def _warn_if_relabelled(self, one: Identified, first: Sequence[NodeRow]) -> None:
        """Nodes with other labels may be a deliberate copy, so this does not stop the import."""
        new = [row for row in first if not (row.key and self._ledger.names.is_claimed(row.key))]
        has_edges = any(other.input.kind == "edges" for other in self._inputs)
        if has_edges and await self._graph.has_under_other_labels(new):
            self._note(
                f"{title_of(one.input)}: the graph has nodes with the same values and other "
                "labels; this import adds a second copy of them, with its own edges"
            )

    def _has_taken_id(self, one: Identified, row: NodeRow) -> bool:
        """Return whether the row cannot become a second node, because its ID is known."""
        names, file = self._ledger.names, file_of(one.input)
        if row.key is None or not names.digest(row.key):
            return False
        if one.input is not file:
            return True
        return not (file.has_optional_ids or names.is_optional(names.holder(row.key).file))

    async def _has_any(self, one: Identified, labels: set[str | None]) -> bool:
        for label in labels if len(labels) <= _LABELS_MAX else {None}:
            if await self._graph.has_any(one.input.kind, label):
                return True
        return False

    async def _survey(self, one: Identified, after_line: int = 0) -> _Survey:
        """Read the whole input, and keep every n-th row, doubling n when there are too many."""
        self._meter.begin(f"checking {title_of(one.input)}", float(one.size))
        sample: list[Row] = []
        labels: set[str | None] = set()
        step, seen = 1, 0
        for chunk, position in chunks_of(one.input, _SCAN_ROWS):
            for rows in chunk:
                if len(labels) <= _LABELS_MAX:
                    labels |= _labels_in(rows)
                new = _after(rows, after_line)
                sample += new[-seen % step :: step]
                seen += len(new)
                while len(sample) > _SAMPLE_ROWS:
                    sample, step = sample[::2], 2 * step
            self._meter.advance(float(position), sum(map(len, chunk)))
            await asyncio.sleep(0)  # Keeps Ctrl-C responsive.
        return _Survey(sample, labels, seen)


def _after(rows: Rows, line: int) -> Rows:
    lines = rows.lines if isinstance(rows, ColumnBatch) else [row.line for row in rows]
    return rows[bisect_right(lines, line) :]


def _labels_in(rows: Rows) -> set[str | None]:
    if not isinstance(rows, ColumnBatch):
        return {_label_of(row) for row in rows if isinstance(row, (NodeRow, EdgeRow))}
    return {one if isinstance(one, str) else next(iter(one), None) for one in set(rows.labels)}


def _label_of(row: NodeRow | EdgeRow) -> str | None:
    label = row.label if isinstance(row, EdgeRow) else next(iter(row.labels), None)
    return label if isinstance(label, str) else None


def _name_in(record: FileRecord) -> str:
    return Path(record.name).name


def _is_line_end(path: Path, offset: int) -> bool:
    """Return whether a line break lies just before or at ``offset``."""
    with path.open("rb") as stream:
        stream.seek(max(offset - 1, 0))
        return not set(stream.read(2)).isdisjoint(b"\r\n")


def _unchecked(one: Identified) -> CommandFailed:
    return _refused(
        f"{title_of(one.input)}: could not check whether the graph already has these edges. "
        "Nothing was written. Run the command again, or add --allow-duplicates"
    )


def _refused(message: str) -> CommandFailed:
    return CommandFailed(message, exit_code=2)
