"""Whoever typed something wrongly gets an example of what is right: the first in its help."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, NamedTuple

import typer

__all__ = ["Used", "used"]


class Used(NamedTuple):
    """A command that was typed: ``kotoba members set``."""

    name: str
    example: str


def used(app: typer.Typer, program: str, arguments: Iterable[str]) -> Used:
    """The command that ``arguments`` name, as far as they name any."""
    command: Any = typer.main.get_command(app)
    name = program
    for argument in arguments:
        inner = getattr(command, "commands", {}).get(argument)
        if inner is not None:
            command, name = inner, f"{name} {argument}"
    return Used(name, _example_in(command.help or "", name))


def _example_in(text: str, name: str) -> str:
    """What needs no arguments is its own example. Behind two spaces stands what it does."""
    lines = (line.strip() for line in text.splitlines())
    found = next((line for line in lines if line.startswith(f"{name} ")), name)
    return re.split(r" {2,}| &$", found)[0]
