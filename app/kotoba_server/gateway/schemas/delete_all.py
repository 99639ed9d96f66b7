"""API schemas for bulk deletion of all nodes or edges, or of all with a label."""

from typing import Annotated

from pydantic import Field

from kotoba_server.gateway.schemas.operations import TimeoutParameter
from kotoba_server.gateway.schemas.queries import Limit
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.values import Omissible, ResponseModel

__all__ = ["Cleared", "ClearingParameters"]


class ClearingParameters(NoParameters):
    label: Annotated[
        Omissible[str], Field(description="Delete those with this label.", examples=["Person"])
    ] = None
    all: Annotated[
        Omissible[bool], Field(description="Set to `true` instead of a label to delete all.")
    ] = None
    limit: Annotated[Limit, Field(description="The maximum number to delete in one step.")] = 1_000
    cursor: Annotated[Omissible[str], Field(description="The cursor from the previous step.")] = (
        None
    )
    timeout_ms: TimeoutParameter = None


class Cleared(ResponseModel):
    """The result of one step of a bulk deletion."""

    nodes: Annotated[int, Field(description="Nodes deleted by this step.")]
    edges: Annotated[
        int, Field(description="Edges deleted by this step, not counting those added concurrently.")
    ]
    left: Annotated[
        int | None,
        Field(
            description="The number still to be deleted, or null if there are too many to count."
        ),
    ]
    cursor: Annotated[
        str | None, Field(description="The cursor for the next step, or null when done.")
    ]
