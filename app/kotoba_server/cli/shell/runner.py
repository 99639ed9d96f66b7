"""Statement runner of the Cypher shell: sends statements, and prints or saves the results."""

from __future__ import annotations

import sys
from collections.abc import Generator, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any, BinaryIO, Final

import httpx
import orjson
from rich.console import Console

from kotoba_client import (
    Client,
    InvalidRequest,
    KotobaError,
    ProblemError,
    Request,
    Timeout,
    Unreachable,
    cypher_lines,
)
from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.cli.connection.json_input import BadJson, read_json
from kotoba_server.cli.connection.single_request import failure_line
from kotoba_server.cli.exports.targets import STDOUT, Target
from kotoba_server.cli.shell.formatting import pointer, print_answer
from kotoba_server.cli.shell.scripts import Statement, statements_in
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.private_files import write_privately

__all__ = ["Runner"]

_NOT_KNOWN: Final = (
    "; if the statement writes, check whether it took effect before you run it again"
)
_BATCH_ROWS: Final = 4_096
_BATCH_BYTES: Final = 1 << 20


class Runner:
    """Sends statements to one server, without retries. ``settings`` accompany every statement."""

    def __init__(self, node: Client, settings: Mapping[str, Any], *, as_json: bool) -> None:
        self.parameters: dict[str, Any] = {}
        self._node = node
        self._settings = settings
        self._as_json = as_json

    def set(self, assignment: str) -> None:
        """Set a parameter from ``name=value``. Raises Misused."""
        name, equals, value = (part.strip() for part in assignment.partition("="))
        if not (name and equals):
            raise Misused("a parameter is NAME=VALUE")
        try:
            self.parameters[name] = read_json(value)
        except BadJson as error:
            if value.startswith(("[", "{", '"')) or not str(error).startswith("no JSON"):
                raise Misused(f"the parameter {name} cannot be sent: {error}") from None
            self.parameters[name] = value

    def run(self, script: str) -> int:
        """Run statements until one fails, and return the exit code."""
        for statement in statements_in(script):
            try:
                answer = self.ask(statement.text)
            except KotobaError as error:
                return _report(error, statement)
            if self._as_json:
                print_json(answer)
            else:
                _show(console(), answer, statement)
        return 0

    def save(self, script: str, target: Target) -> int:
        """Like :meth:`run`, but write the last result to ``target``, and all else to stderr."""
        *earlier, last = statements_in(script)
        output, statement = console(stderr=True), last
        write_privately()
        try:
            with target.open() as stream:  # first, so that a bad name stops the script unrun
                for statement in earlier:
                    _show(output, self.ask(statement.text), statement)
                statement = last
                with closing(self._lines(last.text)) as lines:
                    saved = _save_result(lines, target, stream)
        except KotobaError as error:
            return _report(error, statement)
        except KeyboardInterrupt:
            raise CommandFailed(f"interrupted{_NOT_KNOWN}", exit_code=130) from None
        _show(output, saved.answer, last, saved.row_count)
        for note in saved.notes:
            print(_printable(f"kotoba: {note}"), file=sys.stderr)
        return 0

    def ask(self, statement: str) -> dict[str, Any]:
        """Send one statement and return the response. Raises KotobaError."""
        columns, *rows, summary = self._lines(statement)
        return {**columns, "rows": rows, **summary}

    def _lines(self, statement: str) -> Generator[Any, None]:
        body = {"statement": statement, "parameters": self.parameters, **self._settings}
        try:
            content = orjson.dumps(body)
        except orjson.JSONEncodeError as error:
            raise Misused(f"this cannot be sent: {error}") from None
        request = Request(
            method="POST",
            path="/v1/cypher",
            body=content,
            open_ended=True,
            timed=False,
            streamed=True,
        )
        return cypher_lines(self._node.ask(request))


def _show(
    output: Console, answer: dict[str, Any], statement: Statement, saved_rows: int = 0
) -> None:
    print_answer(output, answer, saved_rows)
    for notification in answer.get("notifications", ()):
        print(_notice(notification, statement), file=sys.stderr)


def _report(error: KotobaError, statement: Statement) -> int:
    """Print the error, and return the exit code."""
    print(_complaint(error, statement), file=sys.stderr)
    return 2 if isinstance(error, InvalidRequest) else 1


def _complaint(error: KotobaError, statement: Statement) -> str:
    problem = error.problem if isinstance(error, ProblemError) else None
    if problem is None or problem.cypher is None:
        is_lost = isinstance(error, Unreachable) and not isinstance(error.why, httpx.ConnectError)
        is_counted = problem is not None and problem.committed is not None
        is_unknown = is_lost or (isinstance(error, Timeout) and not is_counted)
        return _printable(f"kotoba: {failure_line(error)}{_NOT_KNOWN * is_unknown}")
    fault = problem.cypher
    told = _printable(f"kotoba: {fault.type}: {problem.detail}")
    if fault.line is None or fault.column is None:
        return told
    return _located(told, statement, fault.line, fault.column)


def _notice(notification: Mapping[str, Any], statement: Statement) -> str:
    told = _printable(f"kotoba: {notification['severity'].lower()}: {notification['description']}")
    position = notification["position"]
    return _located(told, statement, position["line"], position["column"])


def _located(told: str, statement: Statement, line: int, column: int) -> str:
    return f"{told} (line {statement.line + line - 1})\n{pointer(statement.text, line, column)}"


def _printable(text: str) -> str:
    """Drop control characters, because an error may quote untrusted graph data."""
    return "".join(filter(str.isprintable, text))


@dataclass(slots=True)
class _Saved:
    answer: dict[str, Any]
    """The response without its rows."""
    row_count: int = 0
    notes: list[str] = field(default_factory=list)


def _save_result(lines: Iterator[Any], target: Target, stream: BinaryIO) -> _Saved:
    """Write the rows of a decoded NDJSON response. Raises CommandFailed if some are missing."""
    from kotoba_server.cli.bulk_io.progress import metered
    from kotoba_server.cli.exports.results import write_result

    saved = _Saved({**next(lines), "rows": []}, notes=[target.note] if target.note else [])
    columns = saved.answer["columns"]

    def batches() -> Iterator[list[list[Any]]]:
        meter.begin("reading", None)
        for rows in _row_batches(lines, saved.answer):
            yield rows
            saved.row_count += len(rows)
            meter.advance(saved.row_count, len(rows))
        if saved.answer["truncated"]:
            why = f"the statement ran, but its result was truncated ({saved.answer['bound']})"
            raise CommandFailed(f"{why}; read the rows with a statement that does not write")

    with metered(quiet=target.name == STDOUT and stream.isatty()) as meter:
        saved.notes += write_result(target, stream, columns, batches(), meter)
    return saved


def _row_batches(lines: Iterator[Any], summary: dict[str, Any]) -> Iterator[list[list[Any]]]:
    """Group the rows, and add the last line to ``summary``."""
    rows, size = [], 0
    for line in lines:
        if type(line) is dict:
            summary.update(line)
            continue
        rows.append(line)
        size += len(orjson.dumps(line))
        if len(rows) == _BATCH_ROWS or size >= _BATCH_BYTES:
            yield rows
            rows, size = [], 0
    if rows:
        yield rows
