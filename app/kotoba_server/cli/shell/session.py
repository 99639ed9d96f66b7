"""Entry point of ``kotoba cypher``: connects, then runs a script or the interactive prompt."""

import sys
from collections.abc import Mapping, Sequence
from typing import Any

from kotoba_client import Client
from kotoba_server.cli.commands.client import read_argument
from kotoba_server.cli.exports.targets import Target
from kotoba_server.cli.shell.passwords import change_password, sign_in
from kotoba_server.cli.shell.runner import Runner
from kotoba_server.cli.shell.scripts import statements_in
from kotoba_server.command_errors import Misused
from kotoba_server.connection.credentials import credentials
from kotoba_server.connection.tls_trust import tls_for

__all__ = ["run", "run_password_change"]


def run(
    url: str,
    text: str | None,
    parameters: Sequence[str],
    settings: Mapping[str, Any],
    *,
    as_json: bool,
    target: Target | None = None,
) -> int:
    """Run the script that ``text`` is or names, or else the prompt. Return the exit code."""
    with _client(url) as node:
        if text is None and sys.stdin.isatty():
            sign_in(node)
        runner = Runner(node, settings, as_json=as_json)
        for parameter in parameters:
            runner.set(parameter)
        try:
            return _session(runner, url, text, target)
        finally:
            runner.transaction.abort()


def run_password_change(url: str) -> None:
    """Ask for the user's new password, and set it."""
    with _client(url) as node:
        change_password(node)


def _client(url: str) -> Client:
    return Client(url, **credentials(), tls=tls_for(url), timeout_s=0)


def _session(runner: Runner, url: str, text: str | None, target: Target | None) -> int:
    if text is None and sys.stdin.isatty():
        if target is not None:
            raise Misused("--output and --format need a statement")
        from kotoba_server.cli.shell.prompt import converse

        return converse(runner, url)
    script = read_argument("-" if text is None else text)
    if not any(statements_in(script)):
        raise Misused("there is no statement")
    code = runner.run(script) if target is None else runner.save(script, target)
    if not code:
        runner.require_no_transaction()
    return code
