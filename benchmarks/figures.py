"""Measures the figures of the benchmarks page: ``make figures``.

The page is the only list of commands: this runs each one that it quotes, section by section. The
report goes to stdout as Markdown, and begins with what was measured, and on which machine.
"""

import os
import platform
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Annotated, Final, NamedTuple

import typer

from benchmarks.harness.command import say, start
from cluster_core.common.config import ClusterConfig
from cluster_core.common.release import VERSION
from kotoba_server.settings.memory import usable_memory_bytes

__all__ = ["PAGE", "Measurement", "measurements", "run"]

_ROOT: Final = Path(__file__).parents[1]
PAGE: Final = _ROOT / "docs/reference/benchmarks.md"
_WITHOUT_FIGURES: Final = ("Peers", "Other benchmarks")


class Measurement(NamedTuple):
    section: str
    arguments: list[str]
    """The arguments of the Python interpreter."""


def measurements(page: str) -> Iterator[Measurement]:
    """Yield the commands that the page quotes, in order."""
    for section in page.split("\n## ")[1:]:
        title = section.partition("\n")[0]
        if title not in _WITHOUT_FIGURES:
            for command in re.findall(r"`python\s+(-m\s+benchmarks[^`]*)`", section):
                yield Measurement(title, shlex.split(command))


def _environment() -> str:
    describe = ["git", "describe", "--always", "--dirty"]
    git = subprocess.run(describe, cwd=_ROOT, capture_output=True, text=True, check=False)
    return (
        f"Kotoba {VERSION} ({git.stdout.strip() or 'no commit'}), "
        f"Python {platform.python_version()}, "
        f"{ClusterConfig().partition_count} partitions unless the page gives another count. "
        f"{os.cpu_count()} cores, {usable_memory_bytes() >> 30} GiB, "
        f"load average {os.getloadavg()[0]:.1f} at the start."
    )


def run(chosen: Sequence[Measurement]) -> int:
    """Print the report, and return the number of commands that failed."""
    print(_environment())
    failed = 0
    for number, (section, arguments) in enumerate(chosen, 1):
        say(f"measurement {number} of {len(chosen)}: {section}")
        print(f"\n## {section}\n\n`python {shlex.join(arguments)}`\n", flush=True)
        began = time.monotonic()
        status = subprocess.call([sys.executable, *arguments], cwd=_ROOT)
        outcome = f"FAILED with status {status}" if status else "Finished"
        print(f"\n{outcome} after {time.monotonic() - began:.0f} s.", flush=True)
        failed += bool(status)
    return failed


def main(
    *,
    only: Annotated[str, typer.Option(help="Comma-separated titles of sections.")] = "",
) -> None:
    """Run the commands of the benchmarks page, one after the other."""
    quoted = list(measurements(PAGE.read_text(encoding="utf-8")))
    titles = dict.fromkeys(measurement.section.lower() for measurement in quoted)
    wanted = {title.strip().lower() for title in only.split(",")} - {""} or {*titles}
    if unknown := wanted.difference(titles):
        raise typer.BadParameter(f"{min(unknown)!r} is not one of: {', '.join(titles)}")
    chosen = [measurement for measurement in quoted if measurement.section.lower() in wanted]
    raise typer.Exit(bool(run(chosen)))


if __name__ == "__main__":
    start(main)
