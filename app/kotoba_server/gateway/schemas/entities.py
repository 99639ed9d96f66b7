"""Nodes and edges as clients see them."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field
from typing_extensions import TypeAliasType

from kotoba_server.gateway.schemas.values import AnswerModel, CidText, Properties, TimestampText

__all__ = ["Edge", "Entity", "Node"]


class Node(AnswerModel):
    """A node of the graph, in one version."""

    cid: CidText
    version: CidText
    labels: Annotated[list[str], Field(examples=[["Person"]])]
    properties: Properties
    created_at: TimestampText
    updated_at: TimestampText


class Edge(AnswerModel):
    """An edge of the graph, in one version."""

    cid: CidText
    version: CidText
    label: Annotated[str, Field(examples=["KNOWS"])]
    source_cid: CidText
    target_cid: CidText
    properties: Properties
    created_at: TimestampText
    updated_at: TimestampText


Entity = TypeAliasType("Entity", Node | Edge)
