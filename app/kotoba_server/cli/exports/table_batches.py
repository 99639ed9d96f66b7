"""Table batches: the input of the table writers, from stored records or from query results."""

from collections.abc import Sequence
from itertools import chain
from typing import Any

import msgspec

from cluster_core.common.types import Digest, EntityId
from cluster_core.graph.model.cid import cid_texts, parse_cid
from cluster_core.graph.model.records import (
    all_properties,
    edge_columns,
    record_entity,
    record_labels,
)
from cluster_core.graph.model.values import written_properties

__all__ = ["TableBatch", "batch_of_edges", "batch_of_entities", "batch_of_nodes"]


class TableBatch(msgspec.Struct, array_like=True):
    """Nodes or edges, by column. Types are chosen later, since any batch may change them."""

    digests: list[list[Digest]]
    """One column for nodes; the sources and the targets for edges."""
    labels: list[Any]
    """The labels of each node, or the one label of each edge."""
    properties: list[dict[str, Any]]
    """In the JSON form of the HTTP API."""

    def __len__(self) -> int:
        return len(self.labels)

    def distinct_labels(self) -> set[str]:
        return set(chain.from_iterable(self.labels) if len(self.digests) == 1 else self.labels)

    def leading_columns(self) -> list[list[Any]]:
        return [*map(cid_texts, self.digests), self.labels]


def batch_of_entities(entities: Sequence[dict[str, Any]]) -> TableBatch:
    """Convert a page of a query, which is not empty."""
    are_nodes = "labels" in entities[0]
    *cids, labels = ("cid", "labels") if are_nodes else ("source_cid", "target_cid", "label")
    return TableBatch(
        [[parse_cid(entity[field]) for entity in entities] for field in cids],
        [entity[labels] for entity in entities],
        [entity["properties"] for entity in entities],
    )


def batch_of_nodes(ids: list[EntityId], records: list[bytes]) -> TableBatch:
    digests = list(map(record_entity, ids, records))
    return TableBatch([digests], list(map(record_labels, records)), _properties(records))


def batch_of_edges(records: list[bytes]) -> TableBatch:
    sources, targets, labels = edge_columns(records)
    return TableBatch([sources, targets], labels, _properties(records))


def _properties(records: list[bytes]) -> list[dict[str, Any]]:
    return [stored and written_properties(stored) for stored in all_properties(records)]
