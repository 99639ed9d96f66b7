"""Sample nodes, edges and a timestamp for gateway tests."""

from hashlib import sha256
from typing import Any

from cluster_core.graph.model.entities import Edge, Vertex

TIMESTAMP = 1_795_447_000_123 << 16 | 7
TIMESTAMP_TEXT = "1795447000123.00007"


def digest_of(name: str) -> bytes:
    return sha256(name.encode()).digest()


def vertex(name: str, **properties: Any) -> Vertex:
    return Vertex(
        digest_of(name), digest_of(name + "'"), ("Person",), properties, TIMESTAMP, TIMESTAMP
    )


def edge(name: str, source: str, target: str, **properties: Any) -> Edge:
    return Edge(
        digest_of(name),
        digest_of(name + "'"),
        "KNOWS",
        digest_of(source),
        digest_of(target),
        properties,
        TIMESTAMP,
        TIMESTAMP,
    )
