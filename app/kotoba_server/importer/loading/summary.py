"""The summary of an import: a table of counts, and the failed rows grouped by cause."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

import orjson
from rich.console import Console
from rich.table import Table
from rich.text import Text

from kotoba_server.importer.ledger import RowError
from kotoba_server.importer.loading.loader import FileReport
from kotoba_server.importer.planning.derived import file_of, title_of
from kotoba_server.importer.progress import duration_text

__all__ = [
    "Cause",
    "Outcome",
    "causes_of",
    "failure_lines",
    "json_of",
    "print_json",
    "print_table",
    "printable",
]

_CAUSES_SHOWN: Final = 8
_CAUSES_MAX: Final = 1_000
_EXAMPLES: Final = 3
_DETAIL_CHARACTERS: Final = 300
_PARTICULARS: Final = re.compile(r"""(?<!\w)('.*?'|".*?")(?!\w)|\bbaf\w+|(?<!\w)\d+""")
"""The variable parts of a failure message: values, CIDs and numbers."""


@dataclass(slots=True)
class Cause:
    """The rows of one file that failed for the same reason."""

    file: str
    count: int = 0
    examples: list[RowError] = field(default_factory=list)


class Outcome(NamedTuple):
    reports: list[FileReport]
    causes: list[Cause]
    seconds: float
    retried: int
    known_before: int

    @property
    def failed(self) -> int:
        return sum(report.failed for report in self.reports)


def causes_of(errors: Iterable[tuple[str, RowError]]) -> list[Cause]:
    """Group failed rows in the order of loading, which puts causes before their consequences."""
    causes: dict[tuple[str, str, str], Cause] = {}
    for name, error in errors:
        key = (name, error.code, _PARTICULARS.sub("", error.detail))
        if key not in causes and len(causes) == _CAUSES_MAX:
            continue
        cause = causes.setdefault(key, Cause(Path(name).name))
        cause.count += 1
        if len(cause.examples) < _EXAMPLES:
            cause.examples.append(error)
    return list(causes.values())


def failure_lines(causes: Sequence[Cause]) -> list[str]:
    lines: list[str] = []
    for cause in causes[:_CAUSES_SHOWN]:
        lines += (
            f"  {cause.file} line {error.line}: {error.detail[:_DETAIL_CHARACTERS]}"
            for error in cause.examples
        )
        if more := cause.count - len(cause.examples):
            lines.append(f"    and {_rows(more)} like these in {cause.file}")
    if rest := sum(cause.count for cause in causes[_CAUSES_SHOWN:]):
        lines.append(f"  and {_rows(rest)} with other causes")
    return list(map(printable, lines))


def printable(text: str) -> str:
    """Escape the characters of foreign text that would control a terminal."""
    return "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)


def print_table(outcome: Outcome, errors_path: Path, *, update: bool, bulk: bool) -> None:
    console = Console(highlight=False, markup=False, emoji=False)
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    table.add_column("file", overflow="fold")
    for name in _counts(outcome.reports[0], update=update):
        table.add_column(name, justify="right", no_wrap=True)
    table.add_column("")
    for report in outcome.reports:
        counts = (f"{count:,}" for count in _counts(report, update=update).values())
        table.add_row(Text(title_of(report.source)), *counts, _remark(report))
    console.print(table)
    rows = sum(report.rows - report.earlier for report in outcome.reports if not report.again)
    if not all(report.again for report in outcome.reports):
        rate = rows / max(outcome.seconds, 1e-3)
        console.print(f"\n{duration_text(outcome.seconds)}, {rate:,.0f} rows/s")
    elif bulk:
        console.print("\nnothing was left to do for these files, and the database is open")
    else:
        console.print("\nnothing was left to do; --again imports a second copy of the files")
    if outcome.failed:
        lines = [f"{_rows(outcome.failed)} failed, see {errors_path}"]
        lines += failure_lines(outcome.causes)
        console.print("\n".join([*lines, *_advice(outcome)]), style="yellow", soft_wrap=True)


def _remark(report: FileReport) -> str:
    if report.again:
        return "was done before"
    return f"{report.written - report.earlier:,} new" if report.earlier else ""


def _advice(outcome: Outcome) -> Iterable[str]:
    if outcome.known_before:
        yield (
            f"{outcome.known_before:,} of them have the ID of a node from another file. To change "
            "those nodes, add --update. If they are different nodes, give each file its own ID "
            "space, as in :ID(Person)."
        )
    # The code unknown_key, which state files store, also stands for a null end and a failed node.
    details = (error.detail for cause in outcome.causes for error in cause.examples)
    if not any(detail.startswith("no node has the ID") for detail in details):
        return
    if any(report.written for report in outcome.reports if report.source.kind == "edges"):
        yield "--create-missing-nodes creates a node for each unknown ID."
    else:
        yield (
            "No edge found its nodes. If the ends are in another column of the nodes, make it the "
            "ID with --map COLUMN=COLUMN:ID. If they are other nodes, add --create-missing-nodes."
        )


def _rows(count: int) -> str:
    return f"{count:,} row{'s' * (count != 1)}"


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


def json_of(outcome: Outcome, errors_path: Path, *, update: bool) -> dict[str, Any]:
    return {
        "seconds": round(outcome.seconds, 3),
        "requests_repeated": outcome.retried,
        "errors": outcome.failed,
        "errors_file": str(errors_path) if outcome.failed else None,
        "files": [
            {
                "file": str(file_of(report.source).path),
                "title": title_of(report.source),
                "kind": report.source.kind,
                **_counts(report, update=update),
                "was_done_before": report.again,
            }
            for report in outcome.reports
        ],
    }


def print_json(document: dict[str, Any]) -> None:
    print(orjson.dumps(document, option=orjson.OPT_INDENT_2).decode())
