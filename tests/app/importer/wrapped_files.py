"""Imports of JSON whose properties are inside a wrapper."""

import json
from typing import NamedTuple

PAGE = {"page": 1}


class Import(NamedTuple):
    files: dict[str, str]
    columns: list[str]
    properties: list[dict]
    """Of each node, and then of each edge."""
    options: tuple[str, ...] = ()
    """Further options, which planning does not check."""

    @property
    def arguments(self):
        nodes = (f"--nodes=Chunk={name}" for name in self.files)
        return [*nodes, *(f"--map={column}" for column in self.columns), *self.options]


def node_link(first=(), second=(), edge=()):
    """Return a file of two nodes and an edge, each with these further fields."""
    nodes = [{"id": "a", **dict(first)}, {"id": "b", **dict(second)}]
    links = [{"source": "a", "target": "b", "type": "NEXT", **dict(edge)}]
    return {"g.json": json.dumps({"nodes": nodes, "links": links})}


def wrapped(wrapper, **beside):
    return node_link(*[{wrapper: PAGE, **beside}] * 3)


def dump(**fields):
    """Return a file of ``arangodump`` with one document in its envelope."""
    return {"d.ndjson": json.dumps({"type": 2300, "key": "a", "data": {"_key": "a", **fields}})}


def graph_with(**properties):
    return [{"id": "a", **properties}, {"id": "b", **properties}, properties]


IGNORED = ["metadata=:IGNORE"]
IMPORTS = {
    "ignored metadata": Import(wrapped("metadata"), IGNORED, graph_with()),
    "of edges": Import(node_link(edge={"metadata": PAGE}), IGNORED, graph_with()),
    "of one file": Import(wrapped("metadata"), ["g.json:metadata=:IGNORE"], graph_with()),
    "beside another mapping": Import(
        wrapped("metadata", n="7"), [*IGNORED, "n=size:int"], graph_with(size=7)
    ),
    "beside a foreign key": Import(
        wrapped("metadata", page="a"),
        IGNORED,
        graph_with(page="a"),
        ("--foreign-key=Chunk.page-[ON]->Chunk",),
    ),
    "in an update": Import(
        wrapped("metadata"), IGNORED, graph_with(), ("--update", "--node-key=Chunk=id")
    ),
    "ignored properties": Import(wrapped("properties"), ["properties=:IGNORE"], graph_with()),
    "a key of metadata": Import(wrapped("metadata"), ["page=p"], graph_with(p=1)),
    "renamed metadata that is no object": Import(
        node_link(*[{"metadata": "7"}] * 3), ["metadata=n:int"], graph_with(n=7)
    ),
    "data inside data": Import(
        node_link(*[{"data": PAGE | {"data": 2}}] * 3), ["data=:IGNORE"], graph_with(page=1)
    ),
    "the envelope of a dump": Import(
        dump(), ["data=:IGNORE", "type=kind"], [{"kind": 2300, "key": "a"}]
    ),
    "data inside a dump": Import(dump(data=2), ["data=:IGNORE"], [{"_key": "a"}]),
}
