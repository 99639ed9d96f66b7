"""API schemas for the distribution of replicas and leaders over servers."""

from typing import Annotated

from pydantic import Field

from cluster_core.topology.placement import distribution
from kotoba_server.gateway.schemas.derived import derived_from
from kotoba_server.gateway.schemas.values import ResponseModel

__all__ = ["Distribution"]


@derived_from(distribution.NodeLoad)
class NodeLoad(ResponseModel):
    node_id: Annotated[str, Field(examples=["node1"])]
    virtual_nodes: Annotated[int, Field(examples=[100])]


@derived_from(distribution.DistributionStats)
class Distribution(ResponseModel):
    """The balance of replicas and leaders across servers."""
