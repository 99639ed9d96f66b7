"""``apoc.schema``: the indexes of nodes with their selectivity, and the values of a property."""

from __future__ import annotations

from collections.abc import Hashable
from contextlib import aclosing
from itertools import product
from typing import Final

from cluster_core.cypher.comparison import equivalence_key
from cluster_core.cypher.procedures.arguments import option, present, strings
from cluster_core.cypher.procedures.indexes import constraint_type
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Records, built_in
from cluster_core.cypher.procedures.survey import sampled
from cluster_core.cypher.sizes import require_room, weight
from cluster_core.cypher.store import Index, Search
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]

_STATES: Final = {"ready": "ONLINE", "building": "POPULATING"}
_INDEX: Final = {
    "name": Kind.STRING,
    "label": Kind.STRING,
    "properties": Kind.LIST,
    "status": Kind.STRING,
    "type": Kind.STRING,
    "populationProgress": Kind.FLOAT,
    "size": Kind.INTEGER,
    "valuesSelectivity": Kind.FLOAT,
    "failure": Kind.STRING,
    "userDescription": Kind.STRING,
}


async def _nodes(call: Invocation, config: Datum) -> Pages:
    """Size and selectivity are the optimizer's estimates. A unique key also has an index row."""
    included, excluded = (
        set(strings(option(config, name, Kind.LIST, []), name))
        for name in ("labels", "excludeLabels")
    )
    indexes = [
        index
        for index in await call.store.indexes()
        if index.label and not index.for_relationships
        if index.label not in excluded and (index.label in included or not included)
    ]
    indexes.sort(key=lambda index: (index.label, index.properties, index.name))
    yield [_record(it, "", constraint_type(it), 0.0, 0, 0.0) for it in indexes if it.is_constraint]
    for it in indexes:
        if it.unique or not it.is_constraint:
            nodes = (await call.store.graph_stats([it.label], [])).nodes[it.label]
            per_value = 1.0 if it.unique else min(map(nodes.per_value, it.properties))
            state, kind = _STATES.get(it.state, "FAILED"), "RANGE" if it.unique else it.kind.upper()
            estimates = round(nodes.count), 1 / max(per_value, 1.0)
            yield [_record(it, state, kind, it.population_percent, *estimates)]


def _record(index: Index, status: str, kind: str, *figures: float) -> list[Datum]:
    name = f":{index.label}({','.join(index.properties)})"
    failure = index.failure if status == "FAILED" else "NO FAILURE"
    description = f"{kind} {index.name} on {name}"
    return [name, index.label, list(index.properties), status, kind, *figures, failure, description]


async def _indexed_keys(call: Invocation, label: str, key: str) -> dict[str, list[str]]:
    keys_by_label: dict[str, list[str]] = {}
    for index in await call.store.indexes():
        for name, indexed in product(index.labels, index.properties):
            if not index.for_relationships and label in ("", name) and key in ("", indexed):
                keys_by_label.setdefault(name, []).append(indexed)
    return keys_by_label


async def _distinct(call: Invocation, label: Datum, key: Datum) -> Records:
    """An empty label or key stands for all that have an index."""
    is_open = "" in (present(label, "label"), key)
    keys_by_label = await _indexed_keys(call, label, key) if is_open else {label: [key]}
    values: dict[Hashable, Datum] = {}
    size = 0
    for name, keys in sorted(keys_by_label.items()):
        async with aclosing(sampled(call, Search("nodes", (name,)))) as pages:
            async for page in pages:
                found = (node.current_properties().get(it) for node in page for it in keys)
                for value in (it for it in found if it is not None):
                    await call.spend((own := weight(value)) // 48 + 1)
                    if (same := equivalence_key(value)) not in values:
                        values[same] = value
                        require_room(size := size + own)
                        call.keep(2 * own)
    return [[list(values.values())]]


TABLE: Final = (
    built_in(
        "apoc.schema.nodes",
        {"config": Kind.MAP},
        _INDEX,
        _nodes,
        "Lists the indexes and constraints of nodes.",
        {},
    ),
    built_in(
        "apoc.schema.properties.distinct",
        {"label": Kind.STRING, "key": Kind.STRING},
        {"value": Kind.LIST},
        _distinct,
        "Returns the distinct values of a property among the nodes with a label.",
    ),
)
