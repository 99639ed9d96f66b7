"""The graph as a script for cypher-shell, in the form of ``apoc.export.cypher.all``."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Any, BinaryIO, Final

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.procedures.apoc.export_cypher import CypherFormat
from cluster_core.cypher.values import Node, Relationship
from cluster_core.graph.model.cid import parse_cid
from kotoba_server.cli.exports.neo4j.conversion import Conversion
from kotoba_server.cli.exports.neo4j.literals import ENCODING_CHECK, escaped_name, prepared
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.progress import Meter

__all__ = ["Script"]

_TRANSACTION_ELEMENTS: Final = 2_000
"""APOC's default of 20,000 would exceed a small heap if the nodes have embeddings."""
_NO_IDS: Final = FunctionContext(0, Random(0), lambda element: element.id)
"""A script calls no function on an element."""


class Script:
    """Every node gets a temporary id, since an exported edge names its ends only by CID."""

    def __init__(self, stream: BinaryIO) -> None:
        self.conversion: Final = Conversion()
        self._stream = stream
        self._format = CypherFormat(_NO_IDS, {"batchSize": _TRANSACTION_ELEMENTS})
        self._write(ENCODING_CHECK)

    def add_nodes(self, entities: Sequence[dict[str, Any]]) -> None:
        for entity in entities:
            labels = tuple(map(escaped_name, entity["labels"]))
            properties = self._properties(entity)
            node = Node(parse_cid(entity["cid"]), labels, properties)
            try:
                self._format.keys_of(node)
            except CypherError as error:
                raise CommandFailed(error.detail) from None
            if not self._format.counts["nodes"]:
                self._write(self._format.begin_graph([], []))
            self._write(self._format.element(node))

    def add_edges(self, entities: Sequence[dict[str, Any]]) -> None:
        if not self._format.counts["relationships"]:
            self._write(self._format.middle())
        for entity in entities:
            start, end = (Node(parse_cid(entity[f"{e}_cid"]), (), {}) for e in ("source", "target"))
            properties = self._properties(entity)
            cid, type_ = parse_cid(entity["cid"]), escaped_name(entity["label"])
            self._write(self._format.element(Relationship(cid, type_, start, end, properties)))

    def finish(self, schema: str, _meter: Meter) -> None:
        self._write("".join((self._format.end(), *self._format.clean_up(), schema)))

    def _properties(self, entity: dict[str, Any]) -> dict[str, Any]:
        return prepared(self.conversion.without_bytes(self.conversion.properties(entity)))

    def _write(self, text: str) -> None:
        self._stream.write(text.encode())
