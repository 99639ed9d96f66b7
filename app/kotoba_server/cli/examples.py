"""Examples for usage errors: each error quotes the first example in its command's help."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, NamedTuple

import typer

__all__ = ["Used", "used"]


class Used(NamedTuple):
    """The name of an invoked command, such as ``kotoba members set``, and an example of it."""

    name: str
    example: str


def used(app: typer.Typer, program: str, arguments: Iterable[str]) -> Used:
    """Return the innermost command that ``arguments`` name."""
    command: Any = typer.main.get_command(app)
    name = program
    for argument in arguments:
        inner = getattr(command, "commands", {}).get(argument)
        if inner is not None:
            command, name = inner, f"{name} {argument}"
    return Used(name, _example_in(command.help or "", name))


def _example_in(text: str, name: str) -> str:
    """Return the first example without its comment, which follows two spaces, or else ``name``."""
    lines = (line.strip() for line in text.splitlines())
    found = next((line for line in lines if line.startswith(f"{name} ")), name)
    return re.split(r" {2,}| &$", found)[0]
