"""Graphs and limits that the tests of JSON queries share."""

from itertools import pairwise

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import Digest
from tests.cluster_core.query.two_nodes import TwoNodes

SMALL_ANSWERS = LimitConfig(query_bytes_max=6_000)


def star(cluster: TwoNodes, size: int) -> tuple[Digest, list[Digest]]:
    """A hub and its edges to as many vertices."""
    hub = cluster.add_vertex("Hub")
    edges = [cluster.add_edge("K", hub, cluster.add_vertex("Ray", n=n), n=n) for n in range(size)]
    return hub, edges


def chain(cluster: TwoNodes, size: int) -> list[Digest]:
    vertices = [cluster.add_vertex() for _ in range(size)]
    for near, far in pairwise(vertices):
        cluster.add_edge("NEXT", near, far)
    return vertices
