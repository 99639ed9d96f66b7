"""Command-line interface: ``kotoba-cluster`` runs servers, and ``kotoba`` is the client.

A usage error prints one line on stderr and exits with 2; a failure does so with 1. The modules here
declare options and help, one subject each; :mod:`kotoba_server.cli.commands` implements the
commands.
"""

import os
import re
import sys
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import typer

from kotoba_server.cli.completion import prepare
from kotoba_server.cli.output_encoding import escape_unencodable_output, use_utf8_in_pipes
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.installation import missing_client
from kotoba_server.platforms import is_posix, needs_posix
from kotoba_server.process_tuning import tune_process

__all__ = ["Used", "client", "run", "server", "used"]

_FROM_WITHIN: Final = re.compile("Value error, |, unable to parse string as an? [a-z]+")
"""Fragments of underlying errors that are removed from Typer's messages."""


def server() -> None:
    """The entry point of ``kotoba-cluster``."""
    if not is_posix():
        raise SystemExit(_complain("kotoba-cluster", needs_posix("a server"), 1))
    tune_process()
    from kotoba_server.cli.server import server_app

    raise SystemExit(run(server_app, "kotoba-cluster", sys.argv[1:]))


def client() -> None:
    """The entry point of ``kotoba``."""
    tune_process()
    if not is_posix():
        use_utf8_in_pipes()
    from kotoba_server.cli.client import client_app

    raise SystemExit(run(client_app, "kotoba", sys.argv[1:] or ["--help"]))


def run(app: typer.Typer, name: str, arguments: list[str]) -> int:
    """Run a command line and return its exit code."""
    escape_unencodable_output()
    prepare()
    try:
        code = app(arguments, prog_name=name, standalone_mode=False)
    except typer.TyperException as error:
        told = _FROM_WITHIN.sub("", error.format_message()).rstrip(".")
        return _complain(name, _with_example(told, used(app, name, arguments)), error.exit_code)
    except Misused as error:
        told = _with_example(str(error), used(app, name, arguments))
        return _complain(name, told, error.exit_code)
    except CommandFailed as error:
        return _complain(name, str(error), error.exit_code)
    except ImportError:
        if repair := missing_client():
            return _complain(name, repair, 1)
        raise
    except BrokenPipeError:
        # The reader closed the pipe, so nothing more may be flushed into it.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    return code if isinstance(code, int) else 0


def _with_example(told: str, command: Used) -> str:
    stop = "" if told.endswith("?") else ";"
    return f"{told}{stop} for example: {command.example} (see {command.name} --help)"


def _complain(name: str, message: str, exit_code: int) -> int:
    line = " ".join(message.split())  # foreign text may contain terminal escape codes
    print(f"{name}: {''.join(filter(str.isprintable, line))}", file=sys.stderr)
    return exit_code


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
