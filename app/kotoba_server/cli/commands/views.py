"""Operator views: problems and remedies first, then a table; printed once or with ``--watch``.

Views fit 80 columns, never rely on colour alone, and stay the same while nothing changes. A pipe
receives the text again after each change; JSON output is one document per line.
"""

import io
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

import orjson
from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from kotoba_server.cli.commands.client import Output, console, print_json
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.database import addressed

__all__ = ["Notice", "duration", "names", "page", "show", "table"]

REFRESH_S: Final = 1.0


class Notice(NamedTuple):
    """A one-sentence finding, with advice as lines of text or commands."""

    text: str
    style: str = ""
    advice: Sequence[str] = ()


def page(notices: Sequence[Notice], *parts: RenderableType) -> Group:
    """Lay out the notices, followed by the other parts."""
    lines: list[RenderableType] = []
    for notice in notices:
        lines.append(Text(notice.text, f"bold {notice.style}".strip()))
        lines += [Text(f"  {addressed(line)}") for line in notice.advice]
    return Group(*lines, *(part for some in parts for part in ("", some)))


def table(*columns: str, right: Sequence[str] = ()) -> Table:
    """Create an empty table; the columns in ``right`` are right-aligned."""
    made = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    for name in columns:
        made.add_column(name, justify="right" if name in right else "left", overflow="fold")
    return made


def duration(seconds: float) -> str:
    """Format an approximate duration in one unit."""
    for unit, size in (("d", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * size or (unit == "min" and seconds >= size):
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"


def names(some: Sequence[str]) -> str:
    """Join names as ``node1, node2 and node3``."""
    return " and ".join(filter(None, (", ".join(some[:-1]), some[-1])))


def show(
    document: Callable[[], Any],
    view: Callable[[Console], RenderableType],
    *,
    as_json: bool,
    watch: bool,
) -> None:
    """Print the API's ``document`` as JSON, or else the ``view``.

    ``watch`` refreshes until Ctrl-C, even while the server does not respond.
    """
    output = console()
    if not watch:
        if as_json:
            print_json(document())
        else:
            output.print(view(output))
        return
    with suppress(KeyboardInterrupt):
        if as_json:
            _print_changes(lambda: orjson.dumps(document()).decode())
        elif output.is_terminal:
            _keep_up_to_date(output, lambda: view(output))
        else:
            _print_changes(lambda: _text(output, view(output)))


def _keep_up_to_date(output: Console, view: Callable[[], RenderableType]) -> None:
    from rich.live import Live

    with Live(console=output, auto_refresh=False) as live:
        for shown, error in _answers(view):
            said = "" if error is None else Text(f"{error}; this is how it was", "bold red")
            live.update(Group(said, shown) if said else shown, refresh=True)


def _print_changes(text: Callable[[], str]) -> None:
    before, complained = "", ""
    for shown, error in _answers(text):
        said = "" if error is None else str(error)
        if said not in ("", complained):
            print(f"kotoba: {said}", file=sys.stderr)
        if shown != before:
            print(shown, flush=True)
        before, complained = shown, said


def _answers(ask: Callable[[], Any]) -> Iterator[tuple[Any, CommandFailed | None]]:
    """Poll forever, yielding the latest result and any error. An error in the first poll is
    raised.
    """
    answer = ask()
    yield answer, None
    while True:
        time.sleep(REFRESH_S)
        try:
            answer = ask()
        except CommandFailed as error:
            yield answer, error
        else:
            yield answer, None


def _text(output: Console, shown: RenderableType) -> str:
    plain = Output(
        file=io.StringIO(),
        width=output.width,
        highlight=False,
        markup=False,
        emoji=False,
        no_color=True,
    )
    plain.print(shown)
    assert isinstance(plain.file, io.StringIO)
    return plain.file.getvalue()
