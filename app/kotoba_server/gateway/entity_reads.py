"""Reads of entities and blocks by CID: builds the query and renders its result."""

from collections.abc import Awaitable, Coroutine
from itertools import zip_longest
from typing import Any, Final, NamedTuple

from pydantic import BaseModel

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import NotFound, ReadOnly
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.scan.plan import Blocks, Get, Query
from cluster_core.scan.results import BlockRow, QueryResult, ServedConsistency
from kotoba_server.gateway.ports import Graph
from kotoba_server.gateway.problems import HttpResponse, invalid
from kotoba_server.gateway.rendering.responses import entity_response
from kotoba_server.gateway.schemas.reads import EdgeParameters, NodeParameters, ReadParameters

__all__ = [
    "FoundBlocks",
    "await_strong",
    "is_explicitly_strong",
    "read",
    "read_blocks",
    "read_entity",
    "reject_standby",
    "timeout_of",
]

_NAMES: Final[dict[type, str]] = {Vertex: "node", Edge: "edge"}
_WITH_ARTICLE: Final[dict[type, str]] = {Vertex: "a node", Edge: "an edge"}


def timeout_of(
    timeout_ms: int | None, limits: LimitConfig, setting: str = "timeout_ms_max"
) -> int | None:
    """Validate a requested timeout against this server's maximum."""
    if timeout_ms is not None and timeout_ms > (longest := getattr(limits, setting)):
        raise invalid("timeout_ms", f"must be at most {longest} ({setting})")
    return timeout_ms


def read(
    database: Graph, query: Query, parameters: ReadParameters, session: Timestamp | None
) -> Coroutine[Any, Any, QueryResult]:
    """Execute ``query`` with the consistency that ``parameters`` and the session require."""
    as_of = parameters.as_of
    pending = database.execute_query(
        query,
        consistency=parameters.consistency,
        as_of=None if as_of is None else parse_timestamp(as_of, where="query.as_of"),
        session=session,
        max_staleness_ms=parameters.max_staleness_ms,
        timeout_ms=timeout_of(parameters.timeout_ms, database.config.limits),
    )
    return await_strong(pending) if is_explicitly_strong(parameters) else pending


def is_explicitly_strong(request: BaseModel) -> bool:
    """Return True if ``strong`` was requested explicitly. A standby serves only the default."""
    return "consistency" in request.model_fields_set and vars(request)["consistency"] == "strong"


def reject_standby(served: ServedConsistency) -> None:
    if served == "follower":
        why = (
            "This cluster is a standby, and only its primary serves strong reads. Omit consistency"
        )
        raise ReadOnly(why, mode="following")


async def await_strong(pending: Awaitable[QueryResult]) -> QueryResult:
    """Await an explicitly strong read, and raise ReadOnly if a standby served it."""
    result = await pending
    reject_standby(result.statistics.consistency)
    return result


async def read_entity(
    database: Graph,
    kind: type[Vertex | Edge],
    cid: str,
    parameters: NodeParameters,
    session: Timestamp | None,
) -> HttpResponse:
    """Read the node or edge ``cid``, or the requested version of it."""
    digest = parse_cid(cid, "path.cid")
    version, source = parameters.version, _source_of(parameters)
    if version is None:
        query = Get(cids=(digest,), source=source)
    else:
        query = Get(cids=(parse_cid(version, "query.version"),), source=source, exact=True)
    result = await read(database, query, parameters, session)
    entity: Any = result.rows[0] if result.rows else None
    if not isinstance(entity, kind) or (version is not None and entity.digest != digest):
        raise _not_found(kind, cid, entity, version)
    return entity_response(entity, result.session, result.statistics.consistency)


def _source_of(parameters: NodeParameters) -> bytes | None:
    if not isinstance(parameters, EdgeParameters) or parameters.source_cid is None:
        return None
    return parse_cid(parameters.source_cid, "query.source_cid")


def _not_found(kind: type[Vertex | Edge], cid: str, entity: Any, version: str | None) -> NotFound:
    name = _NAMES[kind]
    if version is not None:
        return NotFound(f"The {name} {cid} has no version {version}", cid=cid)
    if entity is not None:
        return NotFound(
            f"{cid} is not {_WITH_ARTICLE[kind]}; use /v1/{_NAMES[type(entity)]}s", cid=cid
        )
    return NotFound(f"There is no {name} {cid}", cid=cid)


class FoundBlocks(NamedTuple):
    """The blocks that exist, in request order."""

    blocks: list[tuple[Digest, bytes]]
    truncated: bool
    """True if the size limit cut off the blocks after the last one."""


async def read_blocks(
    database: Graph, query: Blocks, session: Timestamp | None, timeout_ms: int | None
) -> FoundBlocks:
    """Read blocks from any replica, which is safe because they are content-addressed. Only a
    missing block needs a strong read.
    """
    places = dict(zip_longest(query.cids, query.sources))
    told, blocks = list(places), dict[Digest, bytes]()
    for consistency in ("eventual", "strong"):
        missing = [digest for digest in told if digest not in blocks]
        if not missing:
            break
        result = await database.execute_query(
            Blocks(cids=tuple(missing), sources=tuple(places[digest] for digest in missing)),
            consistency=consistency,
            session=session if consistency == "strong" else None,
            timeout_ms=timeout_of(timeout_ms, database.config.limits),
        )
        rows = [row for row in result.rows if isinstance(row, BlockRow)]
        blocks.update((row.digest, row.block) for row in rows)
        if result.truncated:
            told = told[: told.index(rows[-1].digest) + 1]
    found = [(digest, blocks[digest]) for digest in told if digest in blocks]
    return FoundBlocks(found, len(told) < len(places))
