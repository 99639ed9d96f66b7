"""The two commands: ``kotoba-cluster`` runs nodes, ``kotoba`` talks to them.

A wrong option is one line on stderr and exit code 2; a command that fails is one line and 1.
Here they are named and explained, one file a subject; :mod:`kotoba_server.cli.commands` is what they do.
"""

from __future__ import annotations

import gc
import os
import re
import sys
from importlib.util import find_spec
from typing import Final

import typer

from cluster_core.compat.aliases import CLI_WORDS, SETTINGS
from kotoba_server.cli.completion import prepare
from kotoba_server.cli.examples import Used, used
from kotoba_server.command_errors import CommandFailed, Misused

__all__ = ["client", "run", "server"]

_FROM_WITHIN: Final = re.compile("Value error, |, unable to parse string as an? [a-z]+")
"""What typer's messages have of those that they are made of."""

_RENAMED: Final = CLI_WORDS | {
    old.replace("_", "-"): new.replace("_", "-") for old, new in SETTINGS.items()
}


def server() -> None:
    """The entry point of ``kotoba-cluster``."""
    if sys.platform == "win32" or find_spec("resource") is None:
        message = "a server needs Linux or macOS; on Windows, use WSL 2 or a container"
        raise SystemExit(_complain("kotoba-cluster", message, 1))
    from kotoba_server.cli.server import server_app

    raise SystemExit(run(server_app, "kotoba-cluster", sys.argv[1:]))


def client() -> None:
    """The entry point of ``kotoba``."""
    from kotoba_server.cli.client import client_app

    # httpx brings a command line of its own, if it can: 0.1 s, and nobody wants it here.
    sys.modules["httpx._main"] = None  # type: ignore[assignment]
    # An import holds thousands of rows at a time: to look at them again and again took a seventh.
    gc.set_threshold(50_000, 20, 50)
    raise SystemExit(run(client_app, "kotoba", sys.argv[1:] or ["--help"]))


def run(app: typer.Typer, name: str, arguments: list[str]) -> int:
    """Run a command line; its exit code."""
    prepare()
    try:
        code = app(arguments, prog_name=name, standalone_mode=False, token_normalize_func=_current)
    except typer.TyperException as error:
        told = _FROM_WITHIN.sub("", error.format_message()).rstrip(".")
        return _complain(
            name, _with_example(told, used(app, name, map(_current, arguments))), error.exit_code
        )
    except Misused as error:
        told = _with_example(str(error), used(app, name, map(_current, arguments)))
        return _complain(name, told, error.exit_code)
    except CommandFailed as error:
        return _complain(name, str(error), error.exit_code)
    except BrokenPipeError:
        # The reader of our output had enough; nothing may be flushed into the pipe any more.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    return code if isinstance(code, int) else 0


def _current(word: str) -> str:
    """Return the current name of a flag or subcommand."""
    return _RENAMED.get(word, word)


def _with_example(told: str, command: Used) -> str:
    stop = "" if told.endswith("?") else ";"
    return f"{told}{stop} for example: {command.example} (see {command.name} --help)"


def _complain(name: str, message: str, exit_code: int) -> int:
    line = " ".join(message.split())  # with what others have named: a terminal obeys some codes
    print(f"{name}: {''.join(filter(str.isprintable, line))}", file=sys.stderr)
    return exit_code
