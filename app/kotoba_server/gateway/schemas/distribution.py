"""Who has how much of the cluster, as clients see it."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from kotoba_server.gateway.schemas.values import AnswerModel

__all__ = ["Distribution"]


class NodeLoad(AnswerModel):
    node_id: Annotated[str, Field(examples=["node1"])]
    virtual_nodes: Annotated[int, Field(description="Its share is in proportion.", examples=[100])]
    replicas: int
    leads: Annotated[int, Field(description="Partitions led there.")]


class Distribution(AnswerModel):
    """How evenly replicas and leaderships are shared out among the cluster nodes."""

    nodes: Annotated[
        list[NodeLoad],
        Field(description="Those that are to have shares: neither witnesses nor who leaves."),
    ]
    variance: Annotated[
        float,
        Field(
            description="Of replicas: the mean square of what a cluster node has more or less than "
            "its share."
        ),
    ]
    leads_variance: Annotated[float, Field(description="The same of leaderships.")]
