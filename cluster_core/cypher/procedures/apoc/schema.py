"""``apoc.schema``: the indexes of nodes with their selectivity, and the values of a property."""

from __future__ import annotations

from collections.abc import Hashable
from contextlib import aclosing
from typing import Final

from cluster_core.cypher.comparison import equivalence_key
from cluster_core.cypher.procedures.arguments import option, present, strings
from cluster_core.cypher.procedures.indexes import constraint_type
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Records, built_in
from cluster_core.cypher.procedures.survey import sampled
from cluster_core.cypher.sizes import require_room, weight
from cluster_core.cypher.store import Search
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
}


async def _nodes(call: Invocation, config: Datum) -> Pages:
    """Size and selectivity are the optimizer's estimates. A unique key also has an index row."""
    included, excluded = (
        set(strings(option(config, name, Kind.LIST, []), name))
        for name in ("labels", "excludeLabels")
    )
    for it in sorted(await call.store.indexes(), key=lambda it: (it.label, it.properties, it.name)):
        is_chosen = it.label not in excluded and (it.label in included or not included)
        if it.for_relationships or not it.label or not is_chosen:
            continue
        head = [f":{it.label}({','.join(it.properties)})", it.label, list(it.properties)]
        if it.is_constraint:
            yield [[*head, "", constraint_type(it), 0.0, 0, 0.0]]
        if it.unique or not it.is_constraint:
            nodes = (await call.store.graph_stats([it.label], [])).nodes[it.label]
            per_value = 1.0 if it.unique else min(map(nodes.per_value, it.properties))
            state, kind = _STATES.get(it.state, "FAILED"), "RANGE" if it.unique else it.kind.upper()
            estimates = round(nodes.count), 1 / max(per_value, 1.0)
            yield [[*head, state, kind, it.population_percent, *estimates]]


async def _distinct(call: Invocation, label: Datum, key: Datum) -> Records:
    values: dict[Hashable, Datum] = {}
    size = 0
    async with aclosing(sampled(call, Search("nodes", (present(label, "label"),)))) as pages:
        async for page in pages:
            for node in page:
                if (value := node.current_properties().get(key)) is None:
                    continue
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
