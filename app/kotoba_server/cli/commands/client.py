"""Basic client commands (``status``, ``query``, ``op``, ``events``) and console output."""

import asyncio
import io
import re
import shlex
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import orjson
from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

from cluster_core.files.decoding import DecodedText
from cluster_core.files.errors import Unreadable
from kotoba_client import AsyncClient, KotobaError, Resolved
from kotoba_client.values import spell_non_finite, to_json
from kotoba_server.cli.commands.tables import (
    print_events_line,
    print_result,
    print_status,
    print_usage,
)
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.credentials import credentials
from kotoba_server.connection.database import database, program
from kotoba_server.connection.single_request import command_failure, request
from kotoba_server.connection.tls_trust import tls_for

__all__ = [
    "Output",
    "console",
    "events",
    "op",
    "print_json",
    "query",
    "read_argument",
    "status",
]

_PIPE_WIDTH: Final = 1_000_000
_CODE: Final = re.compile("[\\x00-\\x08\\x0b-\\x1f\\x7f-\\x9f]")
"""Control characters that can begin a terminal escape sequence."""
_CYPHER: Final = re.compile(
    r"\s*(//|/\*|(MATCH|OPTIONAL|CREATE|MERGE|RETURN|WITH|UNWIND|CALL|SHOW|DROP|LOAD|FOREACH"
    r"|EXPLAIN|PROFILE|TERMINATE|USE|CYPHER|LET|FOR|WHEN)\b)",
    re.IGNORECASE,
)
"""The start of a Cypher statement."""


def status(url: str, *, as_json: bool, detail: bool = False) -> None:
    """Show members, leaders, partitions and health; with ``detail``, the servers' usage too."""
    answer = request(url, "GET", "/v1/status")
    health = request(url, "GET", "/v1/health", accept=(503,))
    usage, obstacle = _usage(url) if detail else (None, None)
    if as_json:
        print_json({**answer, "health": health, **({"usage": usage} if detail else {})})
    else:
        print_status(console(), answer, health)
        if usage is not None:
            print_usage(console(), usage)
    if obstacle is not None:
        print(f"no details: {obstacle}", file=sys.stderr)


def _usage(url: str) -> tuple[dict[str, Any] | None, str | None]:
    """Return the usage of the servers, or why this server does not report it."""
    answer = request(url, "GET", "/v1/usage", accept=(403, 503))
    if "servers" in answer:
        return answer, None
    return None, _CODE.sub("", str(answer.get("detail")))


def query(
    url: str,
    text: str,
    *,
    as_json: bool,
    every_page: bool = False,
    columns: str | None = None,
    consistency: str | None,
    as_of: str | None,
    timeout_ms: int | None,
) -> None:
    """Run a query object, or a whole request that contains one.

    ``columns`` is an optional comma-separated list of the columns to print.
    """
    asked = _require_object(_parse(text))
    body: dict[str, Any] = asked if "query" in asked else {"query": asked}
    given = {"consistency": consistency, "as_of": as_of, "timeout_ms": timeout_ms}
    body |= {name: value for name, value in given.items() if value is not None}
    with _typed_by_hand():
        answer = request(url, "POST", "/v1/query", body=body)
    while every_page and answer.get("cursor"):
        body["query"] = {**body["query"], "cursor": answer["cursor"]}
        following = request(url, "POST", "/v1/query", body=body)
        answer = {**following, "rows": answer["rows"] + following["rows"]}
    if as_json:
        print_json(answer)
    else:
        wanted = [name.strip() for name in (columns or "").split(",") if name.strip()]
        for name in print_result(console(), answer, wanted):
            print(f"kotoba: no row has {name!r}", file=sys.stderr)
    bound = answer.get("bound")
    is_expected = bound == "limit" and (not every_page or "limit" in body["query"])
    if bound not in (None, "history") and not (is_expected or answer.get("cursor")):
        raise CommandFailed(f"the result is incomplete, because of this limit: {bound}")


def op(url: str, text: str, *, idempotency_key: str | None, consistency: str | None) -> None:
    """Execute one operation, or a list of them as a batch."""
    operation = _parse(text)
    parameters = {} if consistency is None else {"consistency": consistency}
    if isinstance(operation, list):
        path, body = "/v1/operations/batch", {"operations": operation}
    else:
        path, body = "/v1/operations", _require_object(operation)
        parameters["forward"] = "true"
    with _typed_by_hand():
        answer = request(
            url, "POST", path, body=body, idempotency_key=idempotency_key, parameters=parameters
        )
    print_json(answer)
    if answer.get("failed"):
        raise CommandFailed(f"{answer['failed']} of {len(answer['results'])} operations failed")


def events(
    url: str,
    *,
    types: str | None,
    since: str | None,
    as_json: bool,
    entities: bool = False,
    cluster: bool = False,
) -> None:
    """Print events until Ctrl-C.

    ``cluster`` selects only cluster events; ``entities`` adds the node or edge after each change.
    """
    if cluster:
        from cluster_core.graph.model.events import EventType

        types = ",".join(EventType)
    asyncio.run(_follow(url, types, since, entities=entities, as_json=as_json))


def _typed_json(value: object) -> object:
    """Convert a temporal value or a point to its form in the HTTP API."""
    return orjson.loads(to_json(value))


async def _follow(
    url: str, types: str | None, since: str | None, *, entities: bool, as_json: bool
) -> None:
    """Stream events, failing over to another server as long as one responds."""
    import msgspec

    chosen = [name for name in (types or "").split(",") if name]
    output = console()
    try:
        async with AsyncClient(
            url, database=database(), **credentials(), tls=tls_for(url)
        ) as cluster:
            async for event in cluster.events(*chosen, since=since, entities=entities):
                plain = msgspec.to_builtins(event, enc_hook=_typed_json)
                document: Any = spell_non_finite(plain)
                if as_json:
                    print(msgspec.json.encode(document).decode(), flush=True)
                elif not isinstance(event, Resolved) or "Resolved" in chosen:
                    print_events_line(output, document)
    except KotobaError as error:
        raise command_failure(error) from None


def read_argument(text: str) -> str:
    """Return the argument itself, the content of the file ``@name``, or stdin for ``-``."""
    if text != "-" and not text.startswith("@"):
        return text
    try:
        content = sys.stdin.buffer.read() if text == "-" else Path(text[1:]).read_bytes()
        encoding, newline = (sys.stdin.encoding, "") if text == "-" else (None, None)
        return DecodedText(io.BufferedReader(io.BytesIO(content)), encoding, newline=newline).read()
    except (OSError, Unreadable) as error:
        name = "stdin" if text == "-" else text[1:]
        why = (getattr(error, "strerror", None) or "").lower() or error
        raise CommandFailed(f"cannot read {name}: {why}", exit_code=2) from None


@contextmanager
def _typed_by_hand() -> Iterator[None]:
    """Report the cluster's ``invalid_request`` as a usage error."""
    try:
        yield
    except CommandFailed as error:
        if error.code == "invalid_request":
            raise Misused(str(error)) from None
        raise


def _parse(text: str) -> Any:
    from kotoba_server.connection.json_input import BadJson, read_json

    given = read_argument(text)
    try:
        return read_json(given)
    except BadJson as error:
        if _CYPHER.match(given):
            command = f"{program()} cypher {shlex.quote(text)}"
            raise CommandFailed(f"this is Cypher, not JSON; run: {command}", exit_code=2) from None
        raise Misused(f"this cannot be sent: {error}") from None


def _require_object(value: Any) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise Misused("a JSON object is needed")
    return value


class Output(Console):
    """A console that strips control characters, so that stored data cannot send terminal escape
    sequences, such as those that set the clipboard.
    """

    def render(
        self, renderable: RenderableType, options: ConsoleOptions | None = None
    ) -> Iterable[Segment]:
        for one in super().render(renderable, options):
            is_plain = one.control or one.text.isprintable()
            yield one if is_plain else Segment(_CODE.sub("", one.text), one.style)


def console(*, stderr: bool = False) -> Console:
    """Return the console for tables.

    Piped output is not wrapped. Markup is off, because labels and zones may look like it.
    """
    made = Output(stderr=stderr, highlight=False, markup=False, emoji=False)
    if made.is_terminal:
        return made
    return Output(stderr=stderr, highlight=False, markup=False, emoji=False, width=_PIPE_WIDTH)


def print_json(value: Any) -> None:
    """Print indented JSON, for ``--json``."""
    print(orjson.dumps(value, option=orjson.OPT_INDENT_2).decode())
