"""API schemas for nodes and edges."""

from typing import Annotated, TypeAliasType

from pydantic import Field

from kotoba_server.gateway.schemas.values import CidText, Properties, ResponseModel, TimestampText

__all__ = ["Edge", "Entity", "Node"]


class Node(ResponseModel):
    """One version of a graph node."""

    cid: CidText
    version: CidText
    labels: Annotated[list[str], Field(examples=[["Person"]])]
    properties: Properties
    created_at: TimestampText
    updated_at: TimestampText


class Edge(ResponseModel):
    """One version of a graph edge."""

    cid: CidText
    version: CidText
    label: Annotated[str, Field(examples=["KNOWS"])]
    source_cid: CidText
    target_cid: CidText
    properties: Properties
    created_at: TimestampText
    updated_at: TimestampText


Entity = TypeAliasType("Entity", Node | Edge)
