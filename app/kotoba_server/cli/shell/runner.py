"""Runner of the Cypher shell: runs statements and commands, and prints or saves results."""

import re
import sys
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Any, BinaryIO, Final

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
from kotoba_client._sync.transport import NOT_SENT
from kotoba_client.database_paths import database_path, path_in
from kotoba_client.error_positions import pointer
from kotoba_server.cli.commands.client import console
from kotoba_server.cli.exports.targets import STDOUT, Target
from kotoba_server.cli.shell.formatting import literal, print_answer, print_table
from kotoba_server.cli.shell.parameters import (
    is_expression,
    parameters_of_expression,
    parameters_of_text,
)
from kotoba_server.cli.shell.passwords import may_hold_password
from kotoba_server.cli.shell.scripts import Statement, statements_in
from kotoba_server.cli.shell.transactions import Transaction
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.database import database, use_database
from kotoba_server.connection.single_request import failure_line
from kotoba_server.private_files import write_privately

__all__ = ["Runner"]

_NOT_KNOWN: Final = (
    "; if the statement writes, check whether it took effect before you run it again"
)
_COMMAND: Final = re.compile(r":\s*(?P<name>\w*)\s*(?P<argument>.*)", re.DOTALL)
_SPACED_ARROW: Final = re.compile(r"\s*\{|[^=]*\s=>")
"""In ``--param``, ``name=>text`` is a string that starts with ``>``."""
_SCHEMA: Final = {
    "Labels": "CALL db.labels()",
    "Relationship types": "CALL db.relationshipTypes()",
    "Property keys": "CALL db.propertyKeys()",
    "Indexes": "SHOW INDEXES YIELD name, type, labelsOrTypes, properties, state",
    "Constraints": "SHOW CONSTRAINTS YIELD name, type, labelsOrTypes, properties",
}
_HELP: Final = """\
A semicolon ends a statement, and so does an empty line. Tab completes, Ctrl-R searches what you
typed before, Ctrl-C drops a statement, Ctrl-D leaves.

  :begin, :commit, :rollback   run the statements between them as one transaction
  :param name => expression    set $name
  :param {name: expression}    set several parameters
  :param name=value            set $name to JSON, or else a string
  :params, :params clear       show or remove all parameters
  :schema                      show labels, types, properties, indexes and constraints
  :use name                    switch to another database; :use alone goes back to the first
  :exit
"""
_BATCH_ROWS: Final = 4_096
_BATCH_BYTES: Final = 1 << 20
_PRINTED_BYTES: Final = 32 << 20
"""A larger result is printed in parts as it arrives, and so may precede an error."""
_ROWS_BEGIN: Final = b'{\n  "rows": ['
_ROWS_END: Final = b"\n  ]\n}"


class Runner:
    """Sends statements to one server, without retries. ``settings`` accompany every statement."""

    def __init__(self, node: Client, settings: Mapping[str, Any], *, as_json: bool) -> None:
        self.parameters: dict[str, Any] = {}
        self.transaction: Final = Transaction(node, settings)
        self.has_exited = False
        self._node = node
        self._first_database = database()
        self._settings = settings
        self._as_json = as_json
        self._is_saving = False
        self._current = Statement("", 1)
        """The statement to which an error belongs."""

    def set(self, assignment: str) -> None:
        """Set the parameters of ``--param``. Raises Misused or CommandFailed."""
        if not (_SPACED_ARROW.match(assignment) and is_expression(assignment)):
            self.parameters |= parameters_of_text(assignment)
            if assignment.partition("=")[2].startswith(">"):
                note = "the value starts with >; for an expression, put a space before =>"
                print(_printable(f"kotoba: --param {assignment}: {note}"), file=sys.stderr)
            return
        try:
            self.parameters |= parameters_of_expression(assignment, self._evaluate)
        except KotobaError as error:
            why = f"--param {assignment}: {failure_line(error)}"
            raise CommandFailed(_printable(why), exit_code=_exit_code(error)) from None

    def run(self, script: str) -> int:
        """Run statements until one fails, and return the exit code. Raises Misused."""
        try:
            self._execute_all(statements_in(script))
        except KotobaError as error:
            return self._fail(error)
        return 0

    def save(self, script: str, target: Target) -> int:
        """Like :meth:`run`, but write the last result to ``target``, and all else to stderr."""
        statements = list(takewhile(lambda step: not _is_exit(step), statements_in(script)))
        last = max((n for n, step in enumerate(statements) if not step.is_command), default=None)
        if last is None:
            raise Misused("--output and --format need a statement")
        self._is_saving = True
        write_privately()
        try:
            with target.open() as stream:  # first, so that a bad name stops the script unrun
                self._execute_all(statements[:last])
                self._current = statements[last]
                fields = self.transaction.request_fields()
                with closing(self._lines(statements[last].text, fields)) as lines:
                    saved = _save_result(lines, target, stream)
                self._execute_all(statements[last + 1 :])
                self.require_no_transaction()
        except KotobaError as error:
            return self._fail(error)
        except KeyboardInterrupt:
            raise CommandFailed(f"interrupted{_NOT_KNOWN}", exit_code=130) from None
        _show(console(stderr=True), saved.answer, statements[last], saved.row_count)
        for note in saved.notes:
            print(_printable(f"kotoba: {note}"), file=sys.stderr)
        return 0

    def require_no_transaction(self) -> None:
        if self.transaction.is_open:
            raise Misused("the script ends inside a transaction; add :commit or :rollback")

    def ask(self, statement: str, fields: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Send one statement, by default outside of the transaction. Raises KotobaError."""
        columns, *rows, summary = self._lines(statement, fields or self._settings)
        return {**columns, "rows": rows, **summary}

    def _execute_all(self, statements: Iterable[Statement]) -> None:
        for statement in statements:
            if _is_exit(statement):
                self.has_exited = True
                return
            if statement.is_command:
                self._current = statement
                self._command(statement)
            else:
                self._print_result(statement)

    def _result(self, statement: Statement) -> dict[str, Any]:
        self._current = statement
        return self.ask(statement.text, self.transaction.request_fields())

    def _print_result(self, statement: Statement) -> None:
        self._current, output = statement, console(stderr=self._is_saving)
        with closing(self._lines(statement.text, self.transaction.request_fields())) as lines:
            answer, printed = {**next(lines), "rows": []}, 0
            for rows in _row_batches(lines, answer, sys.maxsize, _PRINTED_BYTES):
                if answer["rows"] and self._as_json:
                    _print_json_part(answer, is_first=not printed, is_last=False)
                else:
                    print_table(output, answer["columns"], answer["rows"])
                printed, answer["rows"] = printed + len(answer["rows"]), rows
        if self._as_json:
            _print_json_part(answer, is_first=not printed, is_last=True)
        else:
            _show(output, answer, statement, printed)

    def _fail(self, error: KotobaError) -> int:
        """Print the error, end the transaction, and return the exit code."""
        print(_complaint(error, self._current), file=sys.stderr)
        self.transaction.abort()
        return _exit_code(error)

    # Commands

    def _command(self, command: Statement) -> None:
        parts = _COMMAND.fullmatch(command.text)
        assert parts is not None
        name, argument = parts["name"].lower(), parts["argument"]
        actions: dict[str, Callable[[], None]] = {
            "begin": self.transaction.begin,
            "commit": self.transaction.commit,
            "rollback": self.transaction.rollback,
            "schema": self._print_schema,
            "help": lambda: self._print(_HELP),
        }
        try:
            if name in ("param", "params"):
                self._param(argument)
            elif name == "use":
                self._use(argument)
            elif name not in actions:
                known = ", :".join(sorted([*actions, "param", "params", "use", "exit"]))
                raise Misused(f"unknown command {command.text[:40]}; the commands are :{known}")
            elif argument and name != "help":
                raise Misused(f":{name} takes no argument")
            else:
                actions[name]()
        except Misused as error:
            raise Misused(_printable(f"{error} (line {command.line})")) from None

    def _use(self, argument: str) -> None:
        if self.transaction.is_open:
            raise Misused("a transaction stays in its database; end it with :commit or :rollback")
        name = re.sub(r"^`(.+)`$", r"\1", argument).lower() or self._first_database
        if name and name != "system":
            try:
                path = database_path(name)
            except ValueError as error:
                raise Misused(str(error)) from None
            self._node.request("GET", path)
        use_database(name)

    def _param(self, argument: str) -> None:
        if not argument:
            self._print(literal(self.parameters))
        elif "".join(argument.split()) in ("clear", "{}"):
            self.parameters.clear()
        elif is_expression(argument):
            self.parameters |= parameters_of_expression(argument, self._evaluate)
        else:
            self.parameters |= parameters_of_text(argument)

    def _evaluate(self, expression: str) -> Any:
        answer = self._result(Statement(f"RETURN ({expression}\n) AS value", self._current.line))
        return answer["rows"][0][0]

    def _print_schema(self) -> None:
        for title, text in _SCHEMA.items():
            self._print(f"\n{title}")
            self._print_result(Statement(text, self._current.line))

    def _print(self, text: str) -> None:
        print(text, file=sys.stderr if self._is_saving or self._as_json else sys.stdout)

    def _lines(self, statement: str, fields: Mapping[str, Any]) -> Generator[Any]:
        body = {"statement": statement, "parameters": self.parameters, **fields}
        try:
            content = orjson.dumps(body)
        except orjson.JSONEncodeError as error:
            raise Misused(f"this cannot be sent: {error}") from None
        request = Request(
            method="POST",
            path=path_in(database(), "/v1/cypher"),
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


def _print_json_part(answer: dict[str, Any], *, is_first: bool, is_last: bool) -> None:
    """Print the rows of ``answer`` as a part of one indented document."""
    fields = dict(answer) if is_last else {"columns": answer["columns"], "rows": answer["rows"]}
    if not is_first:
        del fields["columns"]
    text = orjson.dumps(fields, option=orjson.OPT_INDENT_2)
    text = text if is_first else b"," + text.removeprefix(_ROWS_BEGIN)
    print((text + b"\n" if is_last else text.removesuffix(_ROWS_END)).decode(), end="")


def _is_exit(statement: Statement) -> bool:
    return statement.is_command and statement.text.lower() in (":exit", ":quit")


def _exit_code(error: KotobaError) -> int:
    return 2 if isinstance(error, InvalidRequest) else 1


def _complaint(error: KotobaError, statement: Statement) -> str:
    problem = error.problem if isinstance(error, ProblemError) else None
    where = f" (line {statement.line})" if statement.line > 1 else ""
    if problem is None or problem.cypher is None:
        is_lost = isinstance(error, Unreachable) and not isinstance(error.why, NOT_SENT)
        is_counted = problem is not None and problem.committed is not None
        is_unknown = is_lost or (isinstance(error, Timeout) and not is_counted)
        return _printable(f"kotoba: {failure_line(error)}{_NOT_KNOWN * is_unknown}{where}")
    fault = problem.cypher
    told = _printable(f"kotoba: {fault.type}: {problem.detail}")
    if fault.line is None or fault.column is None:
        return told + where
    return _located(told, statement, fault.line, fault.column)


def _notice(notification: Mapping[str, Any], statement: Statement) -> str:
    told = _printable(f"kotoba: {notification['severity'].lower()}: {notification['description']}")
    position = notification["position"]
    return _located(told, statement, position["line"], position["column"])


def _located(told: str, statement: Statement, line: int, column: int) -> str:
    if may_hold_password(statement.text):
        return f"{told} (line {statement.line + line - 1}, column {column})"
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
    """Write the rows of a decoded NDJSON response."""
    from kotoba_server.cli.exports.results import write_result
    from kotoba_server.importer.progress import metered

    saved = _Saved({**next(lines), "rows": []}, notes=[target.note] if target.note else [])
    columns = saved.answer["columns"]

    def batches() -> Iterator[list[list[Any]]]:
        meter.begin("reading", None)
        for rows in _row_batches(lines, saved.answer, _BATCH_ROWS, _BATCH_BYTES):
            yield rows
            saved.row_count += len(rows)
            meter.advance(saved.row_count, len(rows))

    with metered(quiet=target.name == STDOUT and stream.isatty()) as meter:
        saved.notes += write_result(target, stream, columns, batches(), meter)
    return saved


def _row_batches(
    lines: Iterator[Any], summary: dict[str, Any], rows_max: int, bytes_max: int
) -> Iterator[list[list[Any]]]:
    """Group the rows, and add the last line to ``summary``."""
    rows, size = [], 0
    for line in lines:
        if type(line) is dict:
            summary.update(line)
            continue
        rows.append(line)
        size += len(orjson.dumps(line))
        if len(rows) == rows_max or size >= bytes_max:
            yield rows
            rows, size = [], 0
    if rows:
        yield rows
