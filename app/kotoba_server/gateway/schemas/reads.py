"""API schemas for reading single entities, their blocks, history and neighbours."""

from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field

from cluster_core.common.types import Digest
from cluster_core.graph.model.cid import parse_cid
from cluster_core.scan.plan import LIMIT_DEFAULT, Blocks
from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.schemas.operations import TimeoutMs, TimeoutParameter
from kotoba_server.gateway.schemas.queries import (
    Consistency,
    Direction,
    Limit,
    QueryLabel,
    StalenessMs,
)
from kotoba_server.gateway.schemas.values import (
    CID_EXAMPLE,
    CidText,
    Items,
    Omissible,
    PastTimeText,
    RequestModel,
    convert_in_slices,
)

__all__ = [
    "BlockParameters",
    "BlocksRequest",
    "EdgeParameters",
    "HistoryParameters",
    "NeighbourParameters",
    "NoParameters",
    "NodeParameters",
    "ReadParameters",
]


class NoParameters(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)


class ReadParameters(NoParameters):
    consistency: Annotated[
        Consistency,
        Field(
            description="`strong`: linearizable. `read_your_writes`: at least as new as the "
            "Kotoba-Session header. `eventual`: this server's current data. The "
            "Kotoba-Consistency response header names the level provided."
        ),
    ] = "strong"
    as_of: Annotated[
        Omissible[PastTimeText],
        Field(
            description="A past time: a timestamp of the database or RFC 3339.",
            examples=["2026-11-23T14:36:40.123Z"],
        ),
    ] = None
    max_staleness_ms: Annotated[
        Omissible[StalenessMs],
        Field(description="With `eventual`: the maximum age of the data."),
    ] = None
    timeout_ms: TimeoutParameter = None


class NodeParameters(ReadParameters):
    version: Annotated[
        Omissible[CidText], Field(description="Exactly this version of the entity.")
    ] = None


class EdgeParameters(NodeParameters):
    source_cid: Annotated[
        Omissible[CidText],
        Field(description="The edge's source node. Avoids searching every partition."),
    ] = None


class BlockParameters(NoParameters):
    source_cid: Annotated[
        Omissible[CidText],
        Field(
            description="The node that the block is a version of, or the edge's source node. "
            "Avoids searching every partition."
        ),
    ] = None


class BlocksRequest(RequestModel):
    """A request for blocks by CID."""

    cids: Annotated[
        Items[CidText], Field(examples=[[CID_EXAMPLE]], json_schema_extra={"minItems": 1})
    ]
    source_cids: Annotated[
        Items[CidText | None] | None,
        Field(
            description="For each of `cids`, the node that it is a version of, or the edge's "
            "source node. Only that partition is searched; for null, all are.",
            examples=[[CID_EXAMPLE]],
        ),
    ] = None
    timeout_ms: TimeoutMs | None = None

    async def to_plan(self) -> Blocks:
        sources = self.source_cids or ()
        if self.source_cids is not None and len(sources) != len(self.cids):
            raise invalid("source_cids", "must have the same length as cids")
        return Blocks(
            cids=await convert_in_slices(
                self.cids, lambda place, cid: parse_cid(cid, f"cids.{place}")
            ),
            sources=await convert_in_slices(sources, _source),
        )


def _source(place: int, cid: str | None) -> Digest | None:
    return None if cid is None else parse_cid(cid, f"source_cids.{place}")


class HistoryParameters(ReadParameters):
    limit: Annotated[Limit, Field(description="The maximum number of versions.")] = LIMIT_DEFAULT


class NeighbourParameters(ReadParameters):
    direction: Direction = "out"
    label: Annotated[Omissible[QueryLabel], Field(description="Only edges with this label.")] = None
    limit: Annotated[Limit, Field(description="The maximum number of edges per page.")] = (
        LIMIT_DEFAULT
    )
    cursor: Annotated[
        Omissible[str],
        Field(description="The cursor from the previous page. Continues in the same snapshot."),
    ] = None
