"""Cypher projection: the aggregating function ``gds.graph.project`` builds a graph from rows."""

import math
from array import array
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures.algo.options import Options
from cluster_core.cypher.procedures.arguments import strings
from cluster_core.cypher.procedures.gds import catalog
from cluster_core.cypher.procedures.gds.calls import JOB_OPTIONS, Stopwatch
from cluster_core.cypher.procedures.gds.graph import (
    ALL,
    Graph,
    Label,
    Relationships,
    name_of,
    require_known,
)
from cluster_core.cypher.procedures.gds.property_values import PropertyValues
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.semantics.ids import as_integer_id, integer_id_of_words
from cluster_core.cypher.values import Datum, Kind, Node, kind_of

__all__ = ["CypherProjection"]

_DATA: Final = (
    *("sourceNodeLabels", "sourceNodeProperties", "targetNodeLabels", "targetNodeProperties"),
    *("relationshipType", "relationshipProperties"),
)
_TYPE_LISTS: Final = ("undirectedRelationshipTypes", "inverseIndexedRelationshipTypes")
_NODE_BYTES: Final = 160
_NAME_BYTES: Final = 500
_ROW_WORK: Final = 6
_QUERY_CHARACTERS_MAX: Final = 1_000
"""All graphs of a database share one small catalog record."""


@dataclass
class _Edges:
    ends: array[int] = field(default_factory=lambda: array("i"))
    properties: dict[str, array[float]] = field(default_factory=dict)


class CypherProjection:
    """The state of the aggregate for one group. Its first row gives the name and configuration."""

    def __init__(self, call: Invocation) -> None:
        self._call = call
        self._watch = Stopwatch(call)
        self._name: str | None = None
        self._configuration: dict[str, Datum] = {}
        self._has_nodes: bool | None = None
        """True if the rows have nodes, and False if they have integers."""
        self._indexes: dict[int, int] = {}
        """By storage id, or by the integer that stands for a node."""
        self._members: dict[str, array[int]] = {}
        self._label_properties: dict[str, dict[str, None]] = {}
        self._values = PropertyValues(call)
        self._described = bytearray()
        """By node: 1 once a row has given its labels or properties. Later rows add nothing."""
        self._types: dict[str, _Edges] = {}

    async def add(self, rows: Iterable[Sequence[Datum]]) -> None:
        for row in rows:
            name, source, target, data, configuration = (*row, None, None, None)[:5]
            if self._name is None:
                await self._begin(name, configuration)
            elif name != self._name:
                raise argument_error("all rows of a projection need the same `graphName`")
            if data is not None and (type(data) is not dict or data.keys() - _DATA):
                raise argument_error(f"`dataConfig` must be a map with any of {', '.join(_DATA)}")
            start = await self._node(source, data or {}, "source")
            if target is not None:
                self._relationship(
                    start, await self._node(target, data or {}, "target"), data or {}
                )
            await self._call.spend(_ROW_WORK)

    async def _begin(self, name: Datum, configuration: Datum) -> None:
        if configuration is not None and type(configuration) is not dict:
            raise type_error(f"`configuration` must be a map, not {kind_of(configuration)}")
        options = Options(configuration, *JOB_OPTIONS, "readConcurrency", *_TYPE_LISTS)
        for key in _TYPE_LISTS:
            self._configuration[key] = strings(options.value(key, Kind.LIST, []), key)
        text = self._call.store.graph_catalog().statement_text
        self._configuration["query"] = text[:_QUERY_CHARACTERS_MAX]
        await catalog.require_new(self._call, name)
        self._name = name

    async def _node(self, node: Datum, data: Mapping[str, Datum], end: str) -> int:
        is_node = type(node) is Node
        if self._has_nodes not in (None, is_node):
            raise type_error("a projection takes either nodes or integers, not both")
        self._has_nodes = is_node
        key = int.from_bytes(name_of(self._call, node)) if is_node else _integer(node, end)
        if (index := self._indexes.get(key)) is None:
            self._call.keep(_NODE_BYTES)
            index = self._indexes[key] = len(self._indexes)
            self._described.append(0)
        labels, properties = data.get(f"{end}NodeLabels"), data.get(f"{end}NodeProperties")
        if not self._described[index] and (labels or properties):
            self._described[index] = 1
            if labels is True and is_node:
                await self._call.load([node])
                labels = list(node.current_labels())
            await self._describe(index, labels, _map(properties, f"{end}NodeProperties"))
        return index

    async def _describe(self, index: int, labels: Datum, properties: Mapping[str, Datum]) -> None:
        given = labels if type(labels) is list else [labels] if labels else []
        for label in strings(given, "labels") or [ALL]:
            self._call.keep(5 if label in self._members else _NAME_BYTES)
            self._members.setdefault(label, array("i")).append(index)
            self._label_properties.setdefault(label, {}).update(dict.fromkeys(properties))
            await self._call.spend(1 + len(properties) // 8)
        for name, value in properties.items():
            if value is not None:
                await self._call.spend(self._values.add(name, index, value))

    def _relationship(self, source: int, target: int, data: Mapping[str, Datum]) -> None:
        if type(name := data.get("relationshipType") or ALL) is not str:
            raise type_error(f"`relationshipType` must be a string, not {kind_of(name)}")
        if (edges := self._types.get(name)) is None:
            self._call.keep(_NAME_BYTES)
            edges = self._types[name] = _Edges()
        given = _map(data.get("relationshipProperties"), "relationshipProperties")
        for key in given:
            if key not in edges.properties:
                self._call.keep(_NAME_BYTES + 4 * len(edges.ends))
                edges.properties[key] = array("d", [math.nan]) * (len(edges.ends) // 2)
        for key, column in edges.properties.items():
            if (value := given.get(key)) is not None and type(value) not in (int, float):
                raise type_error(
                    f"the relationship property `{key}` must be a number, not {kind_of(value)}"
                )
            column.append(math.nan if value is None else value)
        edges.ends.extend((source, target))
        self._call.keep(18 + 9 * len(edges.properties))

    async def result(self) -> dict[str, Datum] | None:
        if self._name is None:
            return None
        count = len(self._indexes)
        keys = np.fromiter(self._indexes, np.uint64, count)
        ids = (integer_id_of_words(keys, keys) if self._has_nodes else keys).astype(np.int64)
        order = await compute(count, lambda: ids.argsort(kind="stable"))
        numbers = np.empty(count, np.int32)
        numbers[order] = np.arange(count)
        labels = self._labels(numbers)
        names = sorted({name for label in labels.values() for name in label.properties})
        graph = Graph(
            ids.take(order),
            keys.take(order) if self._has_nodes else None,
            labels,
            {name: self._values.column(name, numbers) for name in names},
            self._relationships(numbers),
            self._configuration,
        )
        return await catalog.create(self._call, self._name, graph) | {
            "projectMillis": self._watch.lap(),
            "configuration": self._configuration,
            "query": self._call.store.graph_catalog().statement_text,
        }

    def _labels(self, numbers: Array) -> dict[str, Label[Array]]:
        members = {name: np.asarray(nodes) for name, nodes in self._members.items()}
        if len(plain := (np.frombuffer(self._described, np.uint8) == 0).nonzero()[0]):
            members[ALL] = np.concatenate([members.get(ALL, plain), plain])
        labels = {}
        for name, nodes in members.items():
            self._call.keep(len(numbers))
            mask = np.zeros(len(numbers), np.bool_)
            mask[numbers.take(nodes)] = True
            labels[name] = Label(mask, tuple(self._label_properties.get(name, ())))
        return labels

    def _relationships(self, numbers: Array) -> dict[str, Relationships[Array]]:
        undirected = set(self._configuration["undirectedRelationshipTypes"])
        require_known(undirected - {"*"}, self._types, "relationship type")
        types = {}
        for name, edges in self._types.items():
            ends = numbers.take(np.asarray(edges.ends))
            properties = {key: np.asarray(column) for key, column in edges.properties.items()}
            is_undirected = not undirected.isdisjoint(("*", name))
            types[name] = Relationships(ends[::2], ends[1::2], properties, is_undirected)
        return types


def _integer(value: Datum, end: str) -> int:
    number = value if type(value) is int else as_integer_id(value)
    if number is None or number < 0:
        shown = "null" if value is None else kind_of(value)
        raise type_error(f"the {end} must be a node or an integer from 0 up, not this {shown}")
    return number


def _map(value: Datum, name: str) -> Mapping[str, Datum]:
    if value is not None and type(value) is not dict:
        raise type_error(f"`{name}` must be a map, not {kind_of(value)}")
    return value or {}
