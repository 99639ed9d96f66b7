"""The path value of Cypher results."""

import msgspec

from kotoba_client.models import Edge, Node

__all__ = ["Path"]


class Path(msgspec.Struct, frozen=True):
    """A path in traversal order. Edge *i* joins nodes *i* and *i* + 1, in either direction."""

    nodes: list[Node]
    edges: list[Edge]

    def __hash__(self) -> int:
        return hash((*self.nodes, *self.edges))
