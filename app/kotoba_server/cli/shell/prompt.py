"""Interactive Cypher prompt with multi-line input, history and completion from the graph."""

import re
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from prompt_toolkit import PromptSession
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.history import FileHistory, History, InMemoryHistory
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.lexers import PygmentsLexer
from pygments.lexers.graph import CypherLexer

from kotoba_client import KotobaError
from kotoba_server.cli.shell.formatting import quoted_name
from kotoba_server.cli.shell.passwords import may_hold_password
from kotoba_server.cli.shell.runner import Runner
from kotoba_server.cli.shell.scripts import is_open
from kotoba_server.command_errors import Misused
from kotoba_server.connection.database import database

__all__ = ["HISTORY", "Names", "converse"]

HISTORY: Final = ".kotoba_history"
"""Name of the history file in the home folder."""

_WORDS: Final = """
    MATCH OPTIONAL WHERE RETURN DISTINCT ORDER BY DESC SKIP LIMIT WITH UNWIND AS UNION CREATE MERGE
    ON SET REMOVE DELETE DETACH FOREACH CALL YIELD EXPLAIN PROFILE INDEX CONSTRAINT DROP SHOW AND OR
    NOT IN IS NULL STARTS ENDS CONTAINS EXISTS CASE WHEN THEN ELSE END FILTER LET NEXT
    count( collect( sum( avg( min( max( size( labels( type( keys( elementId( shortestPath(
""".split()  # noqa: SIM905
_TYPED: Final = re.compile(r"(?P<sign>[:|.$]?)(?P<word>\w*)\Z")
_INNERMOST: Final = re.compile(r"[(\[{](?=[^()\[\]{}]*\Z)")


def converse(runner: Runner, url: str) -> int:
    """Run the prompt until the user leaves, and return the exit code."""
    names = Names(runner)
    session: PromptSession[str] = PromptSession(
        lambda: (database() or "kotoba") + ("# " if runner.transaction.is_open else "> "),
        multiline=True,
        prompt_continuation="        ",
        key_bindings=_keys(),
        history=_history(),
        completer=names,
        complete_while_typing=False,
        complete_in_thread=True,
        lexer=PygmentsLexer(CypherLexer),
    )
    print(f"Cypher at {url}. A semicolon ends a statement; :help says more.")
    while not runner.has_exited:
        try:
            typed = session.prompt()
        except KeyboardInterrupt:
            continue
        except EOFError:
            return 0
        if typed.strip().rstrip(";") in ("exit", "quit"):
            return 0
        _execute(runner, typed)
        names.forget()
    return 0


def _execute(runner: Runner, typed: str) -> None:
    try:
        runner.run(typed)
    except Misused as error:
        print(f"kotoba: {error}", file=sys.stderr)
    except KeyboardInterrupt:
        print("\nkotoba: given up; a statement that writes may still do so", file=sys.stderr)
        runner.transaction.abort()


def _keys() -> KeyBindings:
    keys = KeyBindings()

    @keys.add("enter")
    def enter(event: KeyPressEvent) -> None:
        buffer = event.current_buffer
        text = buffer.text
        if text.strip() in ("exit", "quit") or text.endswith("\n") or not is_open(text):
            buffer.validate_and_handle()
        else:
            buffer.newline(copy_margin=False)

    return keys


def _history() -> History:
    """Open the history file. It is private, because statements may contain sensitive data."""
    try:
        path = Path.home() / HISTORY
        path.touch(mode=0o600)
    except OSError, RuntimeError:  # no writable home folder
        return InMemoryHistory()
    return _HistoryWithoutPasswords(path)


class _HistoryWithoutPasswords(FileHistory):
    """An entry that may hold a password can be recalled in this session, but is never stored."""

    def store_string(self, string: str) -> None:
        if not may_hold_password(string):
            super().store_string(string)


class Names(Completer):
    """Completes keywords, parameters, labels, types and properties. Graph names load lazily."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner
        self.forget()

    def forget(self) -> None:
        """Drop the cached names, because a statement may have created new ones."""
        self._of: Callable[[str], list[str]] = cache(self._ask)

    def get_completions(
        self, document: Document, complete_event: CompleteEvent
    ) -> Iterator[Completion]:
        before = document.text_before_cursor
        typed = _TYPED.search(before)
        assert typed is not None
        word, bracket = typed["word"], _INNERMOST.search(before)
        for name in self._candidates(typed["sign"], bracket[0] if bracket else ""):
            if name.lstrip("`").lower().startswith(word.lower()):
                yield Completion(name, -len(word))

    def _candidates(self, sign: str, bracket: str) -> list[str]:
        if sign == "$":
            return list(self._runner.parameters)
        if sign == "." or (bracket == "{" and not sign):
            return self._of("propertyKeys")
        if sign and bracket != "{":
            return self._of("relationshipTypes" if bracket == "[" else "labels")
        return _WORDS

    def _ask(self, procedure: str) -> list[str]:
        with suppress(KotobaError):
            rows = self._runner.ask(f"CALL db.{procedure}()")["rows"]
            return sorted(quoted_name(name) for (name,) in rows if name.isprintable())
        return []
