"""Schema inference: the properties and connections found in a sample of each label and type."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from itertools import product
from typing import Final, cast

from cluster_core.common.types import EntityId
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, adjacent
from cluster_core.cypher.procedures.arguments import integer_option, option, strings
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Datum, Element, Kind, Node, Relationship

__all__ = ["Degrees", "Survey", "sampled"]

_OLDER_OPTIONS: Final = {
    "includeLabels": "labels",
    "includeRels": "rels",
    "excludeLabels": "excludes",
}
"""APOC still reads these names, and prefers them."""
_PAGE: Final = 200
_LINKS_PER_NODE: Final = 100
"""The adjacency lists of a page of nodes are read up to this average length."""


async def sampled(
    call: Invocation, search: Search, most: int = -1
) -> AsyncGenerator[Sequence[Element], None]:
    """Yield short pages of the first ``most`` matches, or of all if it is negative."""
    async with aclosing(call.store.scan(search, first=_PAGE)) as pages:
        async for whole in pages:
            page = whole if most < 0 else whole[:most]
            for begin in range(0, len(page), _PAGE):
                await call.spend(_PAGE)
                yield page[begin : begin + _PAGE]
            if 0 <= most <= len(page):
                return
            most -= len(page)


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
    examples: dict[str, Datum] = field(default_factory=dict)
    """A value of each property; for a list, an empty one."""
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

    async def choose(self) -> Survey:
        """Count the labels and types that the options select, and read no element."""
        store = self._call.store
        self.labels = self._chosen(await store.count_by_label("nodes"), "Labels")
        self.types = self._chosen(await store.count_by_label("edges"), "Rels")
        return self

    async def take(self) -> Survey:
        await self.choose()
        for label, profile in self.labels.items():
            async with aclosing(sampled(self._call, Search("nodes", (label,)), self.sample)) as it:
                async for page in it:
                    await self._note_properties(profile, page)
                    await self._follow(label, cast("Sequence[Node]", page))
        for type_, profile in self.types.items():
            async with aclosing(sampled(self._call, Search("edges", (type_,)), self.sample)) as it:
                async for page in it:
                    await self._note_properties(profile, page)
                    await self._note_ends(cast("Sequence[Relationship]", page))
        return self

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

    async def _note_properties(self, profile: Profile, page: Sequence[Element]) -> None:
        profile.sampled += len(page)
        for element in page:
            properties = element.current_properties()
            for name in properties.keys() - profile.examples.keys():
                value = properties[name]
                profile.examples[name] = (
                    value[:0] if isinstance(value, list | str | bytes) else value
                )
                self._call.keep(ELEMENT_BYTES + len(name))
            if isinstance(element, Node):
                profile.other_labels.update(element.current_labels())
            await self._call.spend(2 + len(properties) // 8)

    async def _follow(self, label: str, nodes: Sequence[Node]) -> None:
        """Finds the connections of a rare label, which a sample of a frequent type would miss."""
        call, degrees = self._call, self.labels[label].degrees
        counts: Counter[tuple[EntityId, str, bool]] = Counter()
        fars: dict[tuple[str, bool], list[EntityId]] = {}
        left = _LINKS_PER_NODE * _PAGE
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

    async def _note_ends(self, page: Sequence[Relationship]) -> None:
        await self._call.load(end for it in page for end in (it.source, it.target))
        for triple in {
            (it.source.current_labels(), it.type, it.target.current_labels()) for it in page
        }:
            await self._connect(*triple)

    async def _connect(self, sources: Iterable[str], type_: str, targets: Iterable[str]) -> None:
        for source, target in product(sources, targets) if type_ in self.types else ():
            is_chosen = source in self.labels and target in self.labels
            if is_chosen and (source, type_, target) not in self.connections:
                self.connections.add((source, type_, target))
                self._call.keep(ELEMENT_BYTES)
            await self._call.spend(1)
