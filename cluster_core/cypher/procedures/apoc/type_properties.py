"""``apoc.meta``: the properties of each set of labels, and of each kind of relationship."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES
from cluster_core.cypher.procedures.schema import stored_type
from cluster_core.cypher.procedures.signatures import Invocation, Pages, built_in
from cluster_core.cypher.procedures.survey import Survey, sampled
from cluster_core.cypher.store import Of, Search
from cluster_core.cypher.values import Datum, Element, Kind, Node

__all__ = ["TABLE"]

_Group = tuple[tuple[str, ...], ...]
"""The labels of a node, or the type of a relationship and the labels of its two ends."""


class _Observations:
    def __init__(self, call: Invocation, survey: Survey) -> None:
        self._call = call
        self._survey = survey
        self._seen: set[Element] = set()
        """The nodes with several labels, which are found once for each."""
        self.totals: Counter[_Group] = Counter()
        self.types: dict[_Group, dict[str, Counter[str]]] = {}

    async def add(self, page: Sequence[Datum]) -> None:
        call = self._call
        edges = (element for element in page if type(element) is not Node)
        await call.load(end for edge in edges for end in (edge.source, edge.target))
        for element in page:
            if (group := self._group_of(element)) is None:
                continue
            known, properties = self.types.setdefault(group, {}), element.current_properties()
            call.keep(ELEMENT_BYTES * (len(properties.keys() - known) + (group not in self.totals)))
            self.totals[group] += 1
            for key, value in properties.items():
                known.setdefault(key, Counter())[stored_type(value)] += 1
            await call.spend(3 + 2 * len(properties))

    def _group_of(self, element: Datum) -> _Group | None:
        if type(element) is not Node:
            ends = element.source.current_labels(), element.target.current_labels()
            is_chosen = all(not end or self._survey.labels.keys() & end for end in ends)
            return ((element.type,), *ends) if is_chosen else None
        if element in self._seen:
            return None
        if len(labels := element.current_labels()) > 1:
            self._seen.add(Node(element.id))
            self._call.keep(ELEMENT_BYTES)
        return (labels,)


async def _properties(of: Of, call: Invocation, config: Datum) -> Pages:
    """A property is mandatory if a constraint requires it."""
    survey = await Survey(call, config).choose()
    observations = _Observations(call, survey)
    for name in survey.labels if of == "nodes" else survey.types:
        async with aclosing(sampled(call, Search(of, (name,)), survey.sample)) as pages:
            async for page in pages:
                await observations.add(page)
    required = {
        (index.label, key)
        for index in await call.store.indexes()
        if index.kind in ("exists", "key") and index.for_relationships == (of == "edges")
        for key in index.properties
    }
    for group, known in sorted(observations.types.items()):
        names, total = group[0], observations.totals[group]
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
