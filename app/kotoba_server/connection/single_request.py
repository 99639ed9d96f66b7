"""Single requests to one server without retries, server probes, and one-line error messages."""

import re
import ssl
from collections.abc import Mapping, Sequence
from typing import Any, Final

import httpx
import orjson

from kotoba_client import Client, KotobaError, ProblemError, Request, Unreachable
from kotoba_client._sync.transport import ReadTimeout
from kotoba_client.database_paths import database_path, path_in
from kotoba_client.routing import ANSWER_S_MAX
from kotoba_server.client_settings import is_token
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.credentials import credentials
from kotoba_server.connection.database import addressed, cluster_program, database, use_database
from kotoba_server.connection.tls_trust import tls_for

__all__ = [
    "command_failure",
    "failure_line",
    "first_in_reach",
    "follow_alias",
    "listens_at",
    "request",
]

_PROBE_S: Final = 1.0
"""The client adds another second for the network."""

_ADVICE: Final = {
    "unauthorized": "; use kotoba --user NAME or --key-file FILE, or set KOTOBA_API_KEY",
    "forbidden": "; an admin makes one: kotoba keys create NAME --role ROLE",
}
"""Hints by error code, where another command helps."""


def first_in_reach(urls: Sequence[str]) -> str:
    """Return the first ready server, else the first that responds, else the first."""
    answering = None
    for url in urls:
        try:
            _probe(url, "/readyz", tls_for(url))
        except Unreachable:
            continue
        except ProblemError:
            answering = answering or url
        else:
            return url
    return answering or urls[0]


def listens_at(address: str) -> bool:
    """Return whether a server of any cluster listens there, even one too busy to respond."""
    unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
    for scheme in ("http", "https"):
        try:
            if b"is_live" in _probe(f"{scheme}://{address}", "/livez", unverified):
                return True
        except Unreachable as error:
            if isinstance(error.why, ReadTimeout):
                return True
        except ProblemError:
            continue
    return False


def _probe(url: str, path: str, tls: ssl.SSLContext | None) -> bytes:
    with Client(url, tls=tls, timeout_s=0) as node:
        return node.ask(Request(method="GET", path=path, once_s=_PROBE_S, timed=False)).content


def follow_alias(url: str) -> None:
    """Replace an alias in ``--database`` by its target, for all later requests."""
    if (name := database()) and name != "neo4j":
        use_database(request(url, "GET", database_path(name))["name"])


def request(
    url: str,
    method: str,
    path: str,
    *,
    body: Any = None,
    idempotency_key: str | None = None,
    parameters: Mapping[str, str] | None = None,
    accept: tuple[int, ...] = (),
    answer_s: float = ANSWER_S_MAX,
) -> dict[str, Any]:
    """Send one request and return its JSON response.

    ``accept`` lists error statuses to return instead of raising. Raises CommandFailed for other
    errors, and if no response arrives within about ``answer_s``.
    """
    try:
        content = None if body is None else orjson.dumps(body)
    except orjson.JSONEncodeError as error:
        raise CommandFailed(f"this cannot be sent: {error}", exit_code=2) from None
    asked = Request(
        method=method,
        path=path_in(database(), path),
        parameters=parameters or {},
        body=content,
        idempotency_key=idempotency_key,
        accept=frozenset(accept),
        once_s=answer_s,
        timed=False,
    )
    try:
        with Client(url, **credentials(), tls=tls_for(url), timeout_s=0) as node:
            answer = node.ask(asked)
    except KotobaError as error:
        raise command_failure(error) from None
    result: dict[str, Any] = orjson.loads(answer.content)
    return result


def command_failure(error: KotobaError) -> CommandFailed:
    code = error.problem.code if isinstance(error, ProblemError) else ""
    return CommandFailed(failure_line(error), code=code)


def failure_line(error: KotobaError) -> str:
    """Format an error as one line: code, detail, location and retry advice."""
    if isinstance(error, Unreachable):
        return _unreachable(error.url, error.why)
    if not isinstance(error, ProblemError):
        return str(error)
    problem = error.problem
    told = [mistake for mistake in problem.errors or () if mistake.why not in problem.detail]
    where = "; ".join(f"{mistake.where}: {mistake.why}" for mistake in told[:3])
    return (
        f"{problem.code or 'not a kotoba response'}: {addressed(problem.detail)}"
        + (f" ({where})" if where else "")
        + (f" (retry in {error.retry_after_s:g} s)" if error.retry_after_s else "")
        + _advice(problem.code, problem.detail)
    )


def _advice(code: str, detail: str) -> str:
    # Only the detail of a refusal names the missing privilege and its database.
    lacks_default = "access on database neo4j," in detail.lower().replace("`", "")
    if code == "forbidden" and lacks_default and database() is None:
        advice = "; choose another with --database NAME, also if that is your home database"
        return "" if "--database" in detail else advice
    if code in ("unauthorized", "forbidden") and "user" in credentials():
        return ""  # the hints are about keys
    if code == "forbidden" and is_token(credentials().get("api_key", "")):
        return ""  # a token's user has been refused, and a key would bypass its denials
    if code == "no_leader":
        return f"; who is missing: {cluster_program()} members"
    if code == "password_change_required":
        return f"; change it: {cluster_program()} cypher --change-password"
    return _ADVICE.get(code, "")


def _unreachable(url: str, why: Exception) -> str:
    cause: BaseException | None = why
    while cause is not None and not isinstance(cause, ssl.SSLCertVerificationError):
        cause = cause.__cause__ or cause.__context__
    if cause is not None:
        reason = cause.verify_message
        return f"the certificate of {url} is not trusted: {reason}; --tls-ca names its authority"
    reason = re.sub(r"^\[Errno -?\d+\] ", "", str(why)) or type(why).__name__
    asked = isinstance(why, TimeoutError | httpx.TimeoutException)
    hint = "" if asked else "; is a server running there? --url selects another one"
    return f"cannot reach {url}: {reason.lower()}{hint}"
