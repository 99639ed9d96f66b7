"""API schemas for the distribution of replicas and leaders over servers."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from kotoba_server.gateway.schemas.values import ResponseModel

__all__ = ["Distribution"]


class NodeLoad(ResponseModel):
    node_id: Annotated[str, Field(examples=["node1"])]
    virtual_nodes: Annotated[
        int,
        Field(
            description="The server's weight. Its share of replicas is proportional to it.",
            examples=[100],
        ),
    ]
    replicas: int
    leads: Annotated[int, Field(description="Partitions that the server leads.")]


class Distribution(ResponseModel):
    """The balance of replicas and leaders across servers."""

    nodes: Annotated[
        list[NodeLoad],
        Field(
            description="The servers that get a share, which excludes witnesses and leaving "
            "servers."
        ),
    ]
    variance: Annotated[
        float,
        Field(
            description="The mean squared difference between a server's replica count and its "
            "share."
        ),
    ]
    leads_variance: Annotated[float, Field(description="The same measure for leader counts.")]
