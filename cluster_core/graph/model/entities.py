"""Vertex and edge types returned by reads: one version of an entity, with its timestamps."""

import msgspec

from cluster_core.common.types import Digest, Timestamp
from cluster_core.graph.model.values import Value

__all__ = ["Edge", "Entity", "Vertex"]


class Vertex(msgspec.Struct, array_like=True, frozen=True, tag=1):
    """A node of the graph. ``digest`` identifies the vertex, and ``version`` this state of it."""

    digest: Digest
    version: Digest
    labels: tuple[str, ...]
    properties: dict[str, Value]
    created_at: Timestamp
    updated_at: Timestamp


class Edge(msgspec.Struct, array_like=True, frozen=True, tag=2):
    """A directed edge from vertex ``source`` to vertex ``target``."""

    digest: Digest
    version: Digest
    label: str
    source: Digest
    target: Digest
    properties: dict[str, Value]
    created_at: Timestamp
    updated_at: Timestamp


Entity = Vertex | Edge
