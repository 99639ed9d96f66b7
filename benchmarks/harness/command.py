"""Command-line entry point and output shared by the benchmarks."""

import sys
from collections.abc import Callable, Mapping, Sequence

import typer

__all__ = ["print_columns", "say", "start"]


def say(text: str) -> None:
    """Print progress to stderr; stdout is for results."""
    print(text, file=sys.stderr, flush=True)


def print_columns(title: str, columns: Mapping[str, Mapping[str, float]]) -> None:
    """Print a Markdown table, given each column's figures by row."""
    print(f"| {title} | {' | '.join(columns)} |\n| --- |{' ---: |' * len(columns)}")
    for row in next(iter(columns.values())):
        print(f"| {row} | {' | '.join(f'{column[row]:.2f}' for column in columns.values())} |")


def start(
    main: Callable[..., None], options: Sequence[str] | None = None, program: str | None = None
) -> None:
    """Run ``main`` with ``options``, by default those of the command line."""
    app = typer.Typer(add_completion=False, rich_markup_mode=None)
    app.command()(main)
    app(options, prog_name=program)
