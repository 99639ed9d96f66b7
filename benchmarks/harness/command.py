"""Command-line entry point and progress output shared by the benchmarks."""

import sys
from collections.abc import Callable, Sequence

import typer

__all__ = ["say", "start"]


def say(text: str) -> None:
    """Print progress to stderr; stdout is for results."""
    print(text, file=sys.stderr, flush=True)


def start(
    main: Callable[..., None], options: Sequence[str] | None = None, program: str | None = None
) -> None:
    """Run ``main`` with ``options``, by default those of the command line."""
    app = typer.Typer(add_completion=False, rich_markup_mode=None)
    app.command()(main)
    app(options, prog_name=program)
