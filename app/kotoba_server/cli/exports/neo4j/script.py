"""The graph as a script for cypher-shell, in the form of ``apoc.export.cypher.all``."""

import re
from collections.abc import Sequence
from random import Random
from typing import Any, BinaryIO, Final

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.procedures.apoc.cypher_literals import literal
from cluster_core.cypher.procedures.apoc.export_cypher import CypherFormat
from cluster_core.cypher.values import Datum, Node, Relationship
from cluster_core.graph.model.cid import parse_cid
from kotoba_server.cli.exports.neo4j.conversion import Conversion
from kotoba_server.cli.exports.neo4j.index_keys import IndexKeys
from kotoba_server.cli.exports.neo4j.literals import (
    ENCODING_CHECK,
    escaped_name,
    needs_escapes,
    prepared_value,
)
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.progress import Meter

__all__ = ["Script"]

_TRANSACTION_ELEMENTS: Final = 2_000
"""APOC's default of 20,000 would exceed a small heap if the nodes have embeddings."""
_NO_IDS: Final = FunctionContext(0, Random(0), lambda element: element.id)
"""A script calls no function on an element."""
_QUOTED_NAME: Final = re.compile(r"`((?:[^`]|``)+)`")


class _PortableFormat(CypherFormat):
    """Writes a name that needs escapes as a string, which Neo4j and Kotoba both decode.

    Such a label or type becomes ``$("name")``, and such a key is set with ``n[key] = value``.
    """

    def __init__(self) -> None:
        super().__init__(_NO_IDS, {"batchSize": _TRANSACTION_ELEMENTS})
        self._strings: dict[str, str] = {}

    def label(self, name: str) -> str:
        """Return what stands for a label or a type in an element."""
        if (escaped := escaped_name(name)) != name:
            self._strings[escaped] = literal(name)
        return escaped

    def _statement(self, clauses: str, row: dict[str, Datum]) -> str:
        if self._strings:
            clauses = _QUOTED_NAME.sub(self._dynamic, clauses)
        properties = row["properties"]
        assert isinstance(properties, dict)
        if keys := list(filter(needs_escapes, properties)):
            row["entries"] = [[key, properties.pop(key)] for key in keys]
            element = "r" if "start" in row else "n"
            setting = f"FOREACH (entry IN row.entries | SET {element}[entry[0]] = entry[1])"
            clauses = clauses.removesuffix(";\n") + f" {setting};\n"
        return super()._statement(clauses, row)

    def _dynamic(self, quoted: re.Match[str]) -> str:
        string = self._strings.get(quoted[1].replace("``", "`"))
        return quoted[0] if string is None else f"$({string})"


class Script:
    """Every node gets a temporary id, since an exported edge names its ends only by CID."""

    def __init__(self, stream: BinaryIO) -> None:
        self.conversion: Final = Conversion()
        self.index_keys: Final = IndexKeys()
        self._stream = stream
        self._format = _PortableFormat()
        self._write(ENCODING_CHECK)

    def add_nodes(self, entities: Sequence[dict[str, Any]]) -> None:
        for entity in entities:
            labels = tuple(map(self._format.label, entity["labels"]))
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
            cid, type_ = parse_cid(entity["cid"]), self._format.label(entity["label"])
            self._write(self._format.element(Relationship(cid, type_, start, end, properties)))

    def finish(self, schema: str, _meter: Meter) -> None:
        self._write("".join((self._format.end(), *self._format.clean_up(), schema)))

    def _properties(self, entity: dict[str, Any]) -> dict[str, Any]:
        stored = self.conversion.without_bytes(self.conversion.properties(entity))
        self.index_keys.measure(entity, stored)
        return {key: prepared_value(value) for key, value in stored.items()}

    def _write(self, text: str) -> None:
        self._stream.write(text.encode())
