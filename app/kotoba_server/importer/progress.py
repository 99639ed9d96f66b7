"""Progress display on stderr: a bar on a terminal, otherwise periodic lines."""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from rich.console import Console
from rich.progress import BarColumn, Progress, ProgressColumn, Task, TextColumn
from rich.text import Text

from kotoba_server.importer.planning.derived import Input, title_of

__all__ = ["Meter", "duration_text", "metered"]

_LINE_EVERY_S: Final = 10.0
_ESTIMATING_AFTER_S: Final = 10.0
"""A phase whose first step takes longer shows that it is still at work."""


class Meter:
    """Tracks the progress of consecutive phases, whose ``size`` may be unknown.

    The remaining time is that of the current phase, at its average rate.
    """

    def __init__(self, progress: Progress | None) -> None:
        self._progress = progress
        self._task: Task | None = None
        self._name = ""
        self._unit = "rows"
        self._size: float | None = None
        self._began = self._said = time.monotonic()
        self._warned = -_LINE_EVERY_S
        self._base = 0.0
        self._position = 0.0
        """The furthest position reached; a delayed chunk finishes after later ones."""
        self.rows = 0
        self._rows_base = 0
        self._compared = 0

    def begin(self, name: str, size: float | None, *, unit: str = "rows") -> None:
        self._finish_bar()
        self._name, self._size, self._unit = name, size, unit
        self._began = self._said = time.monotonic()
        self._base, self._position, self.rows, self._rows_base = 0.0, 0.0, 0, 0
        if self._progress is not None:
            number = self._progress.add_task(name, total=size, meter=self, done=0.0)
            self._task = next(one for one in self._progress.tasks if one.id == number)

    def advance(self, position: float, rows: int, *, free: bool = False) -> None:
        """Count ``rows`` more as done. ``free`` rows took no work and do not affect the rate."""
        self.rows += rows
        self._position = max(position, self._position)
        if free:
            self._base, self._rows_base = max(position, self._base), self.rows
            self._began = time.monotonic()
        if self._progress is not None and self._task is not None:
            self._progress.update(self._task.id, completed=self._position)
        elif time.monotonic() - self._said >= _LINE_EVERY_S:
            self._said = time.monotonic()
            if text := self.text(self._position):
                print(f"{self._name}: {text}", file=sys.stderr, flush=True)

    def revise(self, position: float) -> None:
        """Go back to ``position``, if the work has turned out to be larger."""
        self._position, self._base = min(position, self._position), min(position, self._base)

    def waiting(self, why: str) -> None:
        """Report that the cluster is not making progress, at a limited rate."""
        now = time.monotonic()
        if now - self._warned < _LINE_EVERY_S:
            return
        self._warned = now
        self.note(f"waiting for the cluster: {why}")

    def note(self, line: str) -> None:
        """Print a line above the bar."""
        if self._progress is not None:
            self._progress.console.print(line, markup=False)
        else:
            print(line, file=sys.stderr, flush=True)

    def _finish_bar(self) -> None:
        if self._progress is not None and self._task is not None:
            self._progress.update(self._task.id, completed=1.0, total=1.0)

    def text(self, position: float) -> str:
        """Format the count, the rate and the remaining time."""
        seconds = max(time.monotonic() - self._began, 1e-3)
        parts = [f"{self.rows:,} {self._unit}"] if self.rows else []
        rate = (self.rows - self._rows_base) / seconds
        if rate >= 1 and self._unit != "%":
            parts.append(f"{rate:,.0f} {self._unit}/s")
        done = position - self._base
        if self._size is not None and done > 0 and position < self._size:
            parts.append(f"{duration_text((self._size - position) * seconds / done)} left")
        elif self._size and done <= 0 and seconds >= _ESTIMATING_AFTER_S:
            parts.append(f"{duration_text(seconds)} so far, estimating the time left")
        return ", ".join(parts)

    def comparing(self, size: int) -> None:
        self._compared = 0
        self.begin("comparing", float(size))

    def compared(self, size: int) -> None:
        self._compared += size
        self.advance(float(self._compared), 0)

    # The loader's Watcher protocol

    def began(self, source: Input, size: int) -> None:
        self.begin(title_of(source), float(size))

    def advanced(self, source: Input, *, position: int, rows: int, skipped: bool) -> None:
        self.advance(float(position), rows, free=skipped)


class _Counts(ProgressColumn):
    """A progress column that shows :meth:`Meter.text`."""

    def render(self, task: Task) -> Text:
        meter: Meter = task.fields["meter"]
        if task.finished:
            return Text("done", "green")
        return Text(meter.text(task.completed))


@contextmanager
def metered(*, quiet: bool = False) -> Iterator[Meter]:
    """Yield a meter, which draws a bar if stderr is a terminal."""
    console = Console(stderr=True, highlight=False)
    if quiet or not console.is_terminal or console.is_dumb_terminal:
        yield Meter(None)
        return
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), _Counts())
    with Progress(*columns, console=console, transient=True) as progress:
        yield Meter(progress)


def duration_text(seconds: float) -> str:
    """Format a duration as ``1:02:03`` or ``2:03``."""
    whole = round(seconds)
    hours, minutes = divmod(whole // 60, 60)
    if hours:
        return f"{hours}:{minutes:02}:{whole % 60:02}"
    return f"{minutes}:{whole % 60:02}"
