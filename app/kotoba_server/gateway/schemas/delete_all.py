"""Deleting all nodes or edges, or all with a label, as clients ask for it."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from kotoba_server.gateway.schemas.operations import TimeoutParameter
from kotoba_server.gateway.schemas.queries import Limit
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.values import AnswerModel, Omissible

__all__ = ["Cleared", "ClearingParameters"]


class ClearingParameters(NoParameters):
    label: Annotated[
        Omissible[str], Field(description="Those with this label.", examples=["Person"])
    ] = None
    all: Annotated[
        Omissible[bool], Field(description="`true`: in place of a label, all there are.")
    ] = None
    limit: Annotated[Limit, Field(description="How many in one step, at most.")] = 1_000
    cursor: Annotated[Omissible[str], Field(description="From the step before.")] = None
    timeout_ms: TimeoutParameter = None


class Cleared(AnswerModel):
    """One step of a deletion."""

    nodes: Annotated[int, Field(description="Deleted by this step.")]
    edges: Annotated[
        int, Field(description="Deleted by this step; not those that a writer added just then.")
    ]
    left: Annotated[
        int | None,
        Field(
            description="How many are still to be deleted; null where they are too many to count."
        ),
    ]
    cursor: Annotated[str | None, Field(description="For the next step; null when all is done.")]
