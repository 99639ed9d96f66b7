"""Schemathesis hooks for API rules that the schema cannot express. Its command loads this file."""

import os
import re
from typing import Any, Final
from urllib.parse import unquote

import schemathesis
from schemathesis.core.failures import Failure
from schemathesis.core.transport import Response

from cluster_core.catalog.database_table import NAME_PATTERN

OWN_KEY_ID: Final = os.environ.get("KOTOBA_KEY_ID")

STATE: Final = {
    "history_collected",  # a past time
    "idempotency_key_reused",
    "precondition_failed",  # no entity has the version
    "timeout",  # after the millisecond that was asked for, or on a busy machine
    "no_leader",  # on a busy machine, as the next two
    "unavailable",
    "overloaded",
    "too_large",  # names are bounded in bytes, and schemas count characters
}
"""Problem codes that a valid request can get, depending on the state of the graph or server."""

BEYOND_SCHEMAS: Final = (
    # Fields that do not go together.
    "is not allowed for a create, which has no earlier version",
    "is not allowed for a merge",
    "is allowed only for a create",
    "contradicts if_version",
    "names no earlier operation",
    "is the ref of an earlier operation",
    "differs from its value in key",
    "must have the same length as cids",
    "must be 0 to ",  # min_depth
    "cannot be combined with other fields",  # a state, beside a zone or a role
    "specify either property or properties",
    "an index is on one property, unless it is unique",
    "; use label",  # a count of edges with labels, or of nodes with a label
    "; use of: edges",  # a count of nodes by source or target
    "is unknown; use the name of a property",  # a count by another name with an @
    "needs either label=<label> or all=true",
    "applies only to read-only statements",
    "does not apply inside a transaction",
    "needs exactly one of text, query and vector",
    "requires every_s",
    "applies only to the restore of a whole cluster",
    "applies only to neo4j",  # a compatibility level
    "cannot be combined with full or every_s",
    "cannot be combined with records",  # a record page has no changes
    "must not be above upto",
    "sent with the same upto",  # a cursor of pages
    # Conditions on the current state.
    "must be one of 0.3, ",  # the compatibility levels of this release
    "a pin only moves forward",
    "`neo4j` cannot be dropped",
    "cannot change the existing database",  # its partition count
    "is the last admin key that does not expire",
    "has no vote in this partition",
    " would be left: start ",  # a server leaves, and too few others remain
    "there is no unique index on ",
    "can only be read as of ",  # such an index, by a key of the past
    "is healthy: remove it without force",
    "there is no server in the zone ",
    "--backup-targets",
    "is in the past",
    "is in the future",
    "not a cursor of this database",
    "the cursor of another query",
    "belongs to another point in time",
    # Texts that no pattern describes.
    "is not a CID",
    "and not begin with backup-",  # the name of a pin
    "must not begin with `system`",  # the name of a database
    "must be the absolute path of a folder",
    "must have a path of letters",
    "invalid temporal value: ",
    "invalid point: ",  # the SRID determines the dimensions and the range of y
    "invalid vector: ",  # the type determines the range of the coordinates
    "an int outside of 64 bits",  # in a parameter, which may be any JSON; so are the next two
    "an object must be ",
    "half a surrogate pair",
    'must be "<milliseconds>.',  # years before 1970, leap seconds
    # Invalid input that Schemathesis considers valid.
    "must be one version in quotes",  # it fills headers with arbitrary letters and digits
    "Input should be a valid integer",  # 1.0
)
"""Fragments of the refusal reasons for requests that a schema cannot mark as invalid."""

OF_FOLLOWING: Final = ("this cluster is open: ", "this is not a valid request from a standby")
"""The cluster is not a standby, and the schema describes a standby's request only as bytes."""


@schemathesis.serializer("application/x-ndjson", "application/zstd", "application/msgpack")
def lines(_context: schemathesis.SerializationContext, value: Any) -> Any:
    return value if isinstance(value, bytes) else str(value).encode()


@schemathesis.hook
def before_call(
    _context: schemathesis.HookContext, case: schemathesis.Case[Any], _kwargs: dict[str, Any]
) -> None:
    """Keep Schemathesis from revoking its own API key, which it finds in the key list."""
    if case.path_parameters.get("id") == OWN_KEY_ID:
        case.path_parameters["id"] = "0" * 16


@schemathesis.hook
def filter_failure(
    _context: schemathesis.HookContext,
    failure: Failure,
    case: schemathesis.Case[Any],
    response: Response,
) -> bool:
    """Return True if the reported failure is a real one."""
    if case.path.startswith("/db/") and failure.code in ("ST101", "ST201", "ST202"):
        return _is_wrong_for_neo4j(failure, case, response)
    if (failure.code, case.path) == ("ST108", "/"):
        return not _is_anonymous_discovery(response)
    if failure.code == "ST201":  # "invalid request not refused", but 413 is a refusal too
        is_accepted = response.status_code < 400 and not _is_refused_in_a_batch(case, response)
        return is_accepted and not _is_ended_by_its_id(failure, case)
    if failure.code == "ST302":  # it guesses that a new database's id is its name in the path
        return not str(case.path_parameters.get("database", "")).isdigit()
    if failure.code not in ("ST101", "ST202"):
        # A DELETE takes the last segment for an id, so Allow lists it.
        return (failure.code, case.path) != ("ST205", "/db/{database}/tx/commit")
    return _is_wrong_refusal(case, response.json())


def _is_wrong_refusal(case: schemathesis.Case[Any], problem: dict[str, Any]) -> bool:
    if problem.get("code", "unavailable") in STATE:  # /readyz and /v1/health have none
        return False
    if "cypher" in problem:  # not every string is a statement
        return False
    if _is_refused_as_bytes(case, problem):
        return False
    if _is_too_late(case, problem["detail"]):
        return False
    if _cannot_name_a_new_database(case, problem["detail"]):
        return False
    if _route(case) == "/v1/search" and _is_refused_by_the_index(problem):
        return False
    whys = [mistake["why"] for mistake in problem.get("errors", ())]
    return not whys or not all(any(known in why for known in BEYOND_SCHEMAS) for why in whys)


def _is_too_late(case: schemathesis.Case[Any], detail: str) -> bool:
    """It is a second commit, feeds a load that was given up, or forces a restore needlessly."""
    if _route(case).startswith("/v1/loads/"):
        state = detail.removeprefix("this bulk load accepts no more data: it is ")
        return state in ("emptying", "given_up")
    if _route(case) == "/v1/restore/insist":
        return detail.startswith("the state of the restore is ")
    return detail == "this transaction has ended"


def _cannot_name_a_new_database(case: schemathesis.Case[Any], detail: str) -> bool:
    """A restore creates a missing database, but the path's schema also allows names of aliases."""
    return (
        case.path == "/v1/databases/{database}/restore"
        and not re.fullmatch(NAME_PATTERN, unquote(str(case.path_parameters["database"])))
        and detail.startswith("the name of a database must be 3 to 63 ")
    )


def _is_anonymous_discovery(response: Response) -> bool:
    """The schema is of the authenticated response, and the operation's text describes this one.

    A union, or optional fields, would change the types in clients that users have generated.
    """
    fields = dict.fromkeys(("query", "transaction", "neo4j_version", "neo4j_edition"), str)
    types = {name: type(value) for name, value in response.json().items()}
    return "authorization" not in response.request.headers and types == fields


def _is_wrong_for_neo4j(failure: Failure, case: schemathesis.Case[Any], response: Response) -> bool:
    """These APIs report errors within a 2xx response too, and not every string is a statement."""
    codes = [error["code"] for error in response.json().get("errors", ())]
    if failure.code == "ST201":  # the transactional API ignores unknown fields
        return not codes and "/query/" in case.path and response.status_code < 400
    return any(".DatabaseError." in code for code in codes)


def _is_ended_by_its_id(failure: Failure, case: schemathesis.Case[Any]) -> bool:
    """A transaction's id names its database, so its end ignores the one in the path."""
    is_end = _route(case).startswith("/v1/cypher/transactions/{id}")
    return is_end and "parameter `database` in path" in failure.message


def _route(case: schemathesis.Case[Any]) -> str:
    """The path without the prefix that selects a database."""
    return case.path.replace("/databases/{database}/", "/")


def _is_refused_as_bytes(case: schemathesis.Case[Any], problem: dict[str, Any]) -> bool:
    """Not every string of bytes is a page of a bulk load, or a standby's request."""
    if _route(case) == "/v1/loads/{initial}/pages":
        return problem["code"] == "backup_damaged"
    return case.path.startswith("/v1/follow") and problem["detail"].startswith(OF_FOLLOWING)


def _is_refused_by_the_index(problem: dict[str, Any]) -> bool:
    """Not every string is a full-text query, and not every list of numbers a valid vector."""
    return any(it["where"] in ("query", "vector") for it in problem.get("errors", ()))


def _is_refused_in_a_batch(case: schemathesis.Case[Any], response: Response) -> bool:
    """In a batch, a malformed operation fails on its own inside a 200 response."""
    return _route(case) == "/v1/operations/batch" and any(
        result.get("error", {}).get("code") == "invalid_request"
        for result in response.json()["results"]
    )
