"""Reader of Cypher requests over HTTP: parses the body and converts the parameters to values."""

from collections.abc import Awaitable
from itertools import chain, islice, repeat
from operator import contains
from typing import TYPE_CHECKING, Any, Final

import msgspec
from starlette.types import Receive, Scope

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.values import are_plain, are_simple, problem_of_json, value_from_json
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.parsing.bodies import (
    PARSED_AT_ONCE_BYTES_MAX,
    Bodies,
    model_of,
    request_of,
)
from kotoba_server.gateway.parsing.json_checks import refuse_repeated_keys
from kotoba_server.gateway.parsing.parameter_memory import Allocation
from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.schemas.cypher import CYPHER_REQUEST, DEPTH_MAX, CypherRequest

if TYPE_CHECKING:
    from kotoba_server.gateway.schemas.search import SearchRequest

__all__ = ["parameters_in", "read_cypher_request"]

_ESCAPED_COLON: Final = rb"\u003"
"""The last digit may be in either case."""
_ITEMS_AT_ONCE: Final = 4_096
_ITEMS_PER_WORK: Final = 64
_FIELDS_MAX: Final = 100
"""A request with more fields has unknown ones among the first so many."""


async def read_cypher_request(
    bodies: Bodies, scope: Scope, receive: Receive, allocation: Allocation
) -> tuple[CypherRequest, bytes]:
    """Return the request and its body, whose memory is added to ``allocation``."""
    body = await bodies.json(scope, receive, setting="cypher_body_bytes_max", allocation=allocation)
    if len(body) <= PARSED_AT_ONCE_BYTES_MAX:
        request = _parsed(body)
    else:
        from kotoba_server.gateway.parsing.large_json import parse_object  # imports numpy

        request = _validated(await parse_object(body, bodies.time_slice(), allocation.add))
    caller_of(scope).log_statement(request.statement)
    return request, body


def parameters_in(
    request: CypherRequest | SearchRequest, time_slice: TimeSlice
) -> Awaitable[dict[str, Datum]]:
    """Convert the parameters to Cypher values."""
    return _map(request.parameters or {}, "parameters", 0, time_slice)


def _parsed(body: bytes) -> CypherRequest:
    """Parse a short request at once."""
    request = model_of(CYPHER_REQUEST, body)
    keys = len(request.model_fields_set) + len(request.parameters or ())
    in_statement = 0 if _ESCAPED_COLON in body else request.statement.count(":")
    refuse_repeated_keys(body, keys, body.count(b":") - in_statement)
    return request


def _validated(document: dict[str, Any]) -> CypherRequest:
    """Validate a parsed request by its outline, in which arrays and objects are empty."""
    outline = {
        name: type(value)() if isinstance(value, list | dict) else value
        for name, value in islice(document.items(), _FIELDS_MAX)
    }
    if type(outline.get("statement")) is str:
        outline["statement"] = ""
    text = msgspec.json.encode(outline)
    if len(text) > PARSED_AT_ONCE_BYTES_MAX:
        raise invalid("body", "has a long field other than statement and parameters")
    request = request_of(CYPHER_REQUEST, text)
    request.statement, request.parameters = document["statement"], document.get("parameters")
    return request


# Conversion works in place, and changes only typed values.


async def _value(document: Any, where: str, depth: int, time_slice: TimeSlice) -> Datum:
    await time_slice.spend(1)  # a zoned date takes 20 µs
    if type(document) is list:
        return await _list(document, where, depth, time_slice)
    if type(document) is dict and not (len(document) == 1 and "/" in document):
        return await _map(document, where, depth, time_slice)
    match document:
        case {"/": dict(typed)} if len(typed) != 1:
            pass
        case {"/": {"map": dict(entries)}}:
            return await _map(entries, where, depth, time_slice)
        case {"/": {"node": _} | {"edge": _} | {"path": _}}:
            raise invalid(
                where, "cannot be a parameter; pass a CID and compare it with elementId()"
            )
    return value_from_json(document, where)


async def _list(items: list[Any], where: str, depth: int, time_slice: TimeSlice) -> list[Datum]:
    _require_shallow(items, where, depth)
    for start in range(0, len(items), _ITEMS_AT_ONCE):
        some = items[start : start + _ITEMS_AT_ONCE]
        await time_slice.spend(len(some) // _ITEMS_PER_WORK)
        if (values := _values_of_rows(some, depth + 1)) is not None and are_plain(values):
            await time_slice.spend(len(values) // _ITEMS_PER_WORK)
        elif not are_plain(some):
            for at, item in enumerate(some, start):
                items[at] = await _value(item, f"{where}.{at}", depth + 1, time_slice)
    return items


def _values_of_rows(items: list[Any], depth: int) -> list[Any] | None:
    """Return the values of ``items`` if all are short maps, none of which is a typed value."""
    if depth >= DEPTH_MAX or set(map(type, items)) != {dict}:
        return None
    if max(map(len, items)) > _ITEMS_PER_WORK or any(map(contains, items, repeat("/"))):
        return None
    return list(chain.from_iterable(map(dict.values, items)))


async def _map(
    entries: dict[str, Any], where: str, depth: int, time_slice: TimeSlice
) -> dict[str, Datum]:
    _require_shallow(entries, where, depth)
    is_short = len(entries) <= _ITEMS_PER_WORK
    if not (is_short and are_simple(entries)):
        for key, item in entries.items():
            if not is_short or type(item) is list or problem_of_json(item):
                entries[key] = await _value(item, f"{where}.{key:.40}", depth + 1, time_slice)
    return entries


def _require_shallow(container: object, where: str, depth: int) -> None:
    if container and depth >= DEPTH_MAX:
        raise invalid(where, f"is nested more than {DEPTH_MAX} deep")
