"""Schema inference: the properties and degrees in a sample of each label and type.

The column cache knows all connections. Without it, :meth:`Survey.take` samples them too.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from itertools import product
from typing import Final, cast

import numpy as np

from cluster_core.columns.reads.traversal import Traversal
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.types import EntityId
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, adjacent
from cluster_core.cypher.procedures.arguments import integer_option, option, strings
from cluster_core.cypher.procedures.census import (
    PAGE,
    Census,
    cached_sample,
    census_of,
    sampled,
)
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Datum, Kind, Node

__all__ = ["Degrees", "Survey"]

_OLDER_OPTIONS: Final = {
    "includeLabels": "labels",
    "includeRels": "rels",
    "excludeLabels": "excludes",
}
"""APOC still reads these names, and prefers them."""
_CONNECTIONS: Final = "MATCH (a)-[r]->(b) RETURN DISTINCT [type(r)], labels(a), labels(b)"
_LINKS_PER_NODE: Final = 100
"""The adjacency lists of a page of nodes are read up to this average length."""


@dataclass(slots=True)
class Degrees:
    """The relationships of one type and direction at the sampled nodes of one label."""

    nodes: int = 0
    """The nodes that have any."""
    relationships: int = 0
    opposite: int = 0
    """The relationships of the same type in the other direction, at those nodes."""


@dataclass(slots=True)
class Profile:
    """A label or a type."""

    count: int
    sampled: int = 0
    """The elements that were read."""
    properties: dict[str, str] = field(default_factory=dict)
    """The stored type of each."""
    other_labels: set[str] = field(default_factory=set)
    degrees: dict[tuple[str, bool], Degrees] = field(default_factory=dict)
    """By relationship type, and True for outgoing."""


class Survey:
    """Takes APOC's options: ``sample``, ``maxRels``, and the names to include or exclude."""

    def __init__(self, call: Invocation, config: Datum) -> None:
        self._call = call
        self._config = config
        self.sample = integer_option(config, "sample", 1_000) or 1
        far_nodes_max = integer_option(config, "maxRels", 100)
        self._far_nodes_max = math.inf if far_nodes_max < 0 else far_nodes_max
        self.labels: dict[str, Profile] = {}
        self.types: dict[str, Profile] = {}
        self.connections: set[tuple[str, str, str]] = set()
        """Triples of a source label, a relationship type and a target label."""

    async def choose(self, census: Census) -> Survey:
        """Count the labels and types that the options select, and read no element."""
        self.labels = self._chosen(await census.counts("nodes"), "Labels")
        self.types = self._chosen(await census.counts("edges"), "Rels")
        return self

    async def find_connections(self) -> Survey:
        """Find all connections, and sample nothing."""
        async with census_of(self._call) as census:
            await self.choose(census)
            known = await census.connections()
        for (type_,), sources, targets in (
            await self._call.rows_of(_CONNECTIONS) if known is None else known
        ):
            await self._connect(sources, type_, targets)
        return self

    async def take(self) -> Survey:
        async with census_of(self._call) as census:
            await self.choose(census)
            incident: dict[str, dict[str, None]] = {}
            for (type_,), sources, targets in (known := await census.connections()) or ():
                await self._connect(sources, type_, targets)
                for label in (*sources, *targets):
                    incident.setdefault(label, {})[type_] = None
            for label in self.labels:
                await self._sample_label(census, label, incident.get(label, ()))
            for type_, profile in self.types.items():
                tally = await census.tally("edges", [type_], self.sample, with_ends=known is None)
                profile.properties = tally.first_types
                for _, sources, targets in tally.totals if known is None else ():
                    await self._connect(sources, type_, targets)
        return self

    async def _sample_label(self, census: Census, label: str, types: Iterable[str]) -> None:
        profile, tally = self.labels[label], await census.tally("nodes", [label], self.sample)
        profile.sampled, profile.properties = tally.totals.total(), tally.first_types
        profile.other_labels = {name for (names,) in tally.totals for name in names}
        if (degrees := await census.cached(partial(self._degrees, label, types))) is not None:
            profile.degrees = degrees
            return
        async with aclosing(sampled(self._call, Search("nodes", (label,)), self.sample)) as pages:
            async for page in pages:
                await self._follow(label, cast("Sequence[Node]", page))

    async def _degrees(
        self, label: str, types: Iterable[str], view: GraphView
    ) -> dict[tuple[str, bool], Degrees]:
        degrees = {key: Degrees() for key in product(types, (False, True))}
        self._call.keep(ELEMENT_BYTES * len(degrees))
        async for nodes in cached_sample(view, view.vertices, (label,), self.sample):
            for type_ in types:
                both = await Traversal.of(view, "both", (type_,), with_edges=False)
                sides = {side: await both.side(side).degrees(nodes) for side in (False, True)}
                for outward, counts in sides.items():
                    known = degrees[type_, outward]
                    known.nodes += int(np.count_nonzero(counts))
                    known.relationships += int(counts.sum())
                    known.opposite += int(sides[not outward][counts > 0].sum())
                await view.spend(100 + len(nodes) // 20)
        return degrees

    def _names(self, key: str) -> set[str]:
        older = (self._config or {}).get(_OLDER_OPTIONS.get(key))
        if type(older) is list and older:
            return {name for name in older if type(name) is str}
        return set(strings(option(self._config, key, Kind.LIST, []), key))

    def _chosen(self, counts: dict[str, int], noun: str) -> dict[str, Profile]:
        included, excluded = self._names(f"include{noun}"), self._names(f"exclude{noun}")
        names = (included & counts.keys() if included else counts.keys()) - excluded
        self._call.keep(2 * ELEMENT_BYTES * len(names))
        return {name: Profile(counts[name]) for name in sorted(names)}

    async def _follow(self, label: str, nodes: Sequence[Node]) -> None:
        """Finds the connections of a rare label, which a sample of a frequent type would miss."""
        call, degrees = self._call, self.labels[label].degrees
        counts: Counter[tuple[EntityId, str, bool]] = Counter()
        fars: dict[tuple[str, bool], list[EntityId]] = {}
        left = _LINKS_PER_NODE * PAGE
        async with aclosing(adjacent(call, [node.id for node in nodes], "both")) as pages:
            async for page in pages:
                for it in page:
                    counts[it.near, it.type, it.outward] += 1
                    if (
                        len(some := fars.setdefault((it.type, it.outward), []))
                        < self._far_nodes_max
                    ):
                        some.append(it.far)
                if (left := left - len(page)) < 0:
                    break
        for (near, type_, outward), count in counts.items():
            if (type_, outward) not in degrees:
                call.keep(ELEMENT_BYTES)
            known = degrees.setdefault((type_, outward), Degrees())
            known.nodes += 1
            known.relationships += count
            known.opposite += counts[near, type_, not outward]
        for (type_, outward), ids in fars.items():
            await call.load(others := [call.store.node(it) for it in dict.fromkeys(ids)])
            labels = {name for other in others for name in other.current_labels()}
            await self._connect(
                *(([label], type_, labels) if outward else (labels, type_, [label]))
            )

    async def _connect(self, sources: Iterable[str], type_: str, targets: Iterable[str]) -> None:
        for source, target in product(sources, targets) if type_ in self.types else ():
            is_chosen = source in self.labels and target in self.labels
            if is_chosen and (source, type_, target) not in self.connections:
                self.connections.add((source, type_, target))
                self._call.keep(ELEMENT_BYTES)
            await self._call.spend(1)
