"""Shows how files are read: what was detected before an import, and the report of a dry run."""

import sys
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path
from typing import Any, Final

import orjson
from rich.console import Console
from rich.table import Table
from rich.text import Text

from cluster_core.common.config import LimitConfig
from cluster_core.errors import RequestError
from cluster_core.graph.model.values import properties_from_json
from cluster_core.graph.requests.operations import DIGEST_BYTES, CreateEdge, CreateNode
from cluster_core.graph.requests.validation import check_operation
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.ledger import Ledger
from kotoba_server.importer.model.columns import Column
from kotoba_server.importer.model.headers import HEADER_OF, column_of
from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow, Row
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.derived import Derived, Input, chunks_of, file_of, title_of
from kotoba_server.importer.planning.foreign_keys import foreign_keys
from kotoba_server.importer.planning.samples import sample_of

__all__ = ["dry_run", "print_detected", "print_hints"]

_SHOWN: Final = 5
_COLUMNS_SHOWN: Final = 12
_CHUNK_ROWS: Final = 10_000
_NO_LIMITS: Final = LimitConfig(
    label_bytes_max=sys.maxsize,
    label_count_max=sys.maxsize,
    property_name_bytes_max=sys.maxsize,
    property_count_max=sys.maxsize,
    entity_items_max=sys.maxsize,
    entity_bytes_max=sys.maxsize,
)
"""Limits are settings of the server, which a dry run does not contact."""
_ANY_NODE: Final = bytes(DIGEST_BYTES)


def print_detected(sources: Sequence[Source]) -> None:
    """Print the notes of each file, and its columns unless the header declares them."""
    for source in sources:
        lines = list(source.notes)
        is_planned = source.implied or any(one.kind for one in source.inferred.values())
        if is_planned or (source.format == "csv" and source.id_space is None):
            columns = [spec for _, spec in _columns(source)]
            if is_planned or not any(":" in spec for spec in columns):
                more = ", …" * (len(columns) > _COLUMNS_SHOWN)
                lines.append(f"columns {', '.join(columns[:_COLUMNS_SHOWN])}{more}")
        if lines:
            print(_printable(f"{source.path.name}: {'; '.join(lines)}"), file=sys.stderr)


def print_hints(sources: Sequence[Source]) -> None:
    sys.stdout.flush()
    for source in sources:
        for hint in source.hints:
            print(_printable(f"{source.path.name}: {hint}"), file=sys.stderr)


def _printable(text: str) -> str:
    return "".join(one if one.isprintable() else ascii(one)[1:-1] for one in text)


def _columns(source: Source) -> list[tuple[str, str]]:
    """Return each field of the header, and the field that declares how it is read."""
    columns = []
    for one in sample_of(source).fields:
        try:
            column = column_of(source, one.text, one.key)
        except BadSource:  # only the JSON objects with this key fail
            continue
        if column.role != "blank":
            columns.append((one.text.strip() or one.key, _spec(column)))
    return columns


def _spec(column: Column) -> str:
    name = column.name or ""
    if column.role == "property":
        return name + (f":{column.kind}" if column.kind else "") + "[]" * column.is_list
    space = f"({column.space})" if column.space else ""
    kind = f"{{id-type:{column.kind}}}" if column.kind else ""
    return name + HEADER_OF.get(column.role, ":IGNORE") + space + kind


@dataclass(slots=True)
class _Trial:
    source: Source
    derived: Derived | None = None
    rows: int = 0
    unreadable: int = 0
    first: list[NodeRow | EdgeRow] = field(default_factory=list)
    failures: list[BadRow] = field(default_factory=list)

    def add(self, row: Row) -> None:
        self.rows += 1
        if isinstance(row, BadRow):
            self.unreadable += 1
            if len(self.failures) < _SHOWN:
                self.failures.append(row)
        elif len(self.first) < _SHOWN:
            self.first.append(row)


def dry_run(sources: Sequence[Source], keys: Sequence[str], *, as_json: bool) -> bool:
    """Read every row and report, without a server. Return whether all rows are readable."""
    try:
        with closing(Ledger(Path(":memory:"))) as ledger:
            inputs: list[Input] = [*sources, *foreign_keys(keys, sources, ledger)]
            trials = list(map(_trial, inputs))
    except BadSource as error:
        raise CommandFailed(str(error), exit_code=2) from None
    if as_json:
        document = {"files": list(map(_document, trials))}
        print(orjson.dumps(document, option=orjson.OPT_INDENT_2).decode())
    else:
        for trial in trials:
            _print(trial)
        print("Nothing was written. Repeated ids and missing nodes show only in an import.")
        print_hints(sources)
    return not any(trial.unreadable for trial in trials)


def _trial(input: Input) -> _Trial:
    source = file_of(input)
    trial = _Trial(source, input if isinstance(input, Derived) else None)
    with (
        closing(chunks_of(input, _CHUNK_ROWS)) as chunks,
        Console(stderr=True).status("") as status,
    ):
        for chunk, _ in chunks:
            for row in chain.from_iterable(chunk):
                trial.add(_checked(row))
            status.update(Text(_printable(f"{source.path.name}: {trial.rows:,} rows")))
    return trial


def _checked(row: Row) -> Row:
    """Validate a row's names and values as the server does."""
    if isinstance(row, BadRow):
        return row
    try:
        properties = properties_from_json(row.properties)
        if isinstance(row, NodeRow):
            check_operation(CreateNode(tuple(row.labels), properties), _NO_LIMITS)
        else:
            check_operation(CreateEdge(row.label, _ANY_NODE, _ANY_NODE, properties), _NO_LIMITS)
    except RequestError as error:
        return BadRow(row.line, error.detail)
    return row


def _document(trial: _Trial) -> dict[str, Any]:
    source = trial.source
    return {
        "file": str(source.path),
        "title": title_of(trial.derived or source),
        "kind": (trial.derived or source).kind,
        "format": source.format,
        "detected": source.notes,
        "hints": source.hints,
        "columns": [{"header": text, "read_as": spec} for text, spec in _columns(source)],
        "rows": trial.rows,
        "unreadable": trial.unreadable,
        "first_rows": [
            {name: getattr(row, name) for name in row.__struct_fields__} for row in trial.first
        ],
        "first_failures": [{"line": row.line, "detail": row.why} for row in trial.failures],
    }


def _print(trial: _Trial) -> None:
    source, console = trial.source, Console(highlight=False)
    counts = f"{trial.rows:,} row{'s' * (trial.rows != 1)} of {(trial.derived or source).kind}"
    counts += f" ({trial.derived.what})" if trial.derived else ""
    counts += f", {trial.unreadable:,} unreadable" * bool(trial.unreadable)
    console.print(Text(_printable(f"{source.path}: {counts}"), "bold"), soft_wrap=True)
    for note in () if trial.derived else source.notes:
        print(_printable(f"  {note}"))
    table = Table("  column", "read as", box=None, header_style="bold", padding=(0, 2, 0, 0))
    for text, spec in () if trial.derived else _columns(source):
        is_text = source.format == "csv" and ":" not in spec
        table.add_row(Text(_printable(f"  {text}")), Text(_printable(spec + ":string" * is_text)))
    if table.rows:
        console.print(table)
    for row in trial.first:
        print(_printable(f"  line {row.line}: {_pattern(row)}"))
    for bad in trial.failures:
        print(_printable(f"  line {bad.line} fails: {bad.why}"))
    print()


def _pattern(row: NodeRow | EdgeRow) -> str:
    """Write a row like a Cypher pattern, with ids in place of variables."""
    entries = ", ".join(f"{k}: {_literal(v)}" for k, v in row.properties.items())
    properties = f" {{{entries}}}" if entries else ""
    if isinstance(row, EdgeRow):
        return f"({row.source[1]})-[:{row.label}{properties}]->({row.target[1]})"
    labels = "".join(f":{label}" for label in row.labels)
    return f"({(row.key[1] if row.key else '') + labels + properties})"


def _literal(value: Any) -> str:
    match value:
        case {"/": dict(tagged)} if len(tagged) == 1:
            ((kind, inner),) = tagged.items()
            return f"{kind}({_literal(inner)})"
        case list():
            return f"[{', '.join(map(_literal, value[:_SHOWN]))}{', …' * (len(value) > _SHOWN)}]"
        case str() if len(value) > 40:
            value = value[:40] + "…"
    return orjson.dumps(value).decode()
