"""The child's side of ``standalone/child.py``: its pipes, and servers on free loopback ports."""

import json
import os
import secrets
import socket
import sys
from collections.abc import Callable, Collection, Mapping
from contextlib import AsyncExitStack, suppress
from typing import TYPE_CHECKING, Any, Final

from pydantic import SecretStr

from cluster_core.errors import CannotListen
from kotoba_server.client_settings import PREFIX
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.composition import Mode, Running, running
from kotoba_server.settings import NodeSettings

if TYPE_CHECKING:
    from kotoba_server.query_log import QueryLog

__all__ = ["Reply", "hide_variables", "start_server", "take_reply_pipe"]

Reply = Callable[[Mapping[str, Any]], None]

_HOST: Final = "127.0.0.1"
_ATTEMPTS: Final = 5
"""Another process may take a free port before it is bound."""


def hide_variables(*, but: Collection[str] = ()) -> None:
    """Remove the variables of settings and traces, which the parent has for other purposes."""
    for name in list(os.environ):
        is_setting = name.upper().startswith(PREFIX) and name[len(PREFIX) :].lower() not in but
        if is_setting or name.startswith("OTEL_"):
            del os.environ[name]


def take_reply_pipe() -> Reply:
    """Return the function that replies to the parent. Other output then goes to standard error."""
    pipe = os.dup(sys.stdout.fileno())
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())

    def reply(message: Mapping[str, Any]) -> None:
        with suppress(BrokenPipeError), open(pipe, "w", closefd=False) as file:
            print(json.dumps(message), file=file)

    return reply


async def start_server(
    stack: AsyncExitStack,
    settings: NodeSettings,
    mode: Mode,
    query_log: QueryLog | None = None,
    preferred: Mapping[str, Any] | None = None,
) -> Running:
    """Start a server that no peer can join, and that ``stack`` stops. Raises CommandFailed.

    An address that ``settings`` leaves open is that in ``preferred``, or else any free one.
    """
    unset = {"address", "bolt_address"} - settings.model_fields_set
    secret = {"cluster_secret": SecretStr(secrets.token_hex())}
    for attempts_left in reversed(range(_ATTEMPTS)):
        addresses = {name: preferred[name] if preferred else _free_address() for name in unset}
        placed = settings.model_copy(update=secret | addresses)
        try:
            return await stack.enter_async_context(running(placed, mode, query_log=query_log))
        except CommandFailed as error:
            if not (attempts_left and isinstance(error.__cause__, CannotListen)):
                raise
        preferred = None
    raise AssertionError("the last attempt returns or raises")


def _free_address() -> str:
    with socket.socket() as probe:
        probe.bind((_HOST, 0))
        return f"{_HOST}:{probe.getsockname()[1]}"
