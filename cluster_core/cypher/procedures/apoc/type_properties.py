"""``apoc.meta``: the properties of each set of labels, and of each kind of relationship."""

from functools import partial
from typing import Final

from cluster_core.cypher.procedures.census import census_of
from cluster_core.cypher.procedures.signatures import Invocation, Pages, built_in
from cluster_core.cypher.procedures.survey import Survey
from cluster_core.cypher.store import Of
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]


async def _properties(of: Of, call: Invocation, config: Datum) -> Pages:
    """A property is mandatory if a constraint requires it."""
    async with census_of(call) as census:
        survey = await Survey(call, config).choose(census)
        chosen = survey.labels if of == "nodes" else survey.types
        tally = await census.tally(of, chosen, survey.sample, with_ends=of == "edges")
    required = {
        (index.label, key)
        for index in await call.store.indexes()
        if index.kind in ("exists", "key") and index.for_relationships == (of == "edges")
        for key in index.properties
    }
    for group, known in sorted(tally.types.items()):
        if any(end and survey.labels.keys().isdisjoint(end) for end in group[1:]):
            continue
        names, total = group[0], tally.totals[group]
        head = ["".join(f":`{name}`" for name in names), *map(list, group[1:] or group)]
        yield [
            [
                *head,
                key,
                sorted(types),
                any((name, key) in required for name in names),
                types.total(),
                total,
            ]
            for key, types in sorted(known.items())
        ] or [[*head, None, None, False, 0, total]]


_PROPERTY: Final = {
    "propertyName": Kind.STRING,
    "propertyTypes": Kind.LIST,
    "mandatory": Kind.BOOLEAN,
    **dict.fromkeys(("propertyObservations", "totalObservations"), Kind.INTEGER),
}
_ENDS: Final = dict.fromkeys(("sourceNodeLabels", "targetNodeLabels"), Kind.LIST)

TABLE: Final = (
    built_in(
        "apoc.meta.nodeTypeProperties",
        {"config": Kind.MAP},
        {"nodeType": Kind.STRING, "nodeLabels": Kind.LIST, **_PROPERTY},
        partial(_properties, "nodes"),
        "Lists the properties of each set of labels, from a sample.",
        {},
    ),
    built_in(
        "apoc.meta.relTypeProperties",
        {"config": Kind.MAP},
        {"relType": Kind.STRING, **_ENDS, **_PROPERTY},
        partial(_properties, "edges"),
        "Lists the properties of each relationship type and its ends' labels, from a sample.",
        {},
    ),
)
