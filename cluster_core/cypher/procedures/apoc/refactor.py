"""``apoc.refactor.mergeNodes``: combines nodes, with their relationships, into the first."""

from collections.abc import Hashable, Iterable
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, adjacent
from cluster_core.cypher.procedures.arguments import elements_of, flag_option, option, storable
from cluster_core.cypher.procedures.signatures import Invocation, Records, built_in
from cluster_core.cypher.regex import matching
from cluster_core.cypher.semantics.comparison import equivalence_key
from cluster_core.cypher.semantics.sizes import bounded
from cluster_core.cypher.values import Datum, Element, Kind, Node, Relationship
from cluster_core.graph.model.values import Value

__all__ = ["TABLE", "relationships_of"]

_MODES: Final = ("discard", "overwrite", "override", "combine")
_ANY_NAME: Final = ".*"


class _PropertyRules:
    """Decides between the values of a property, by its name, else a pattern, else ``.*``."""

    def __init__(self, call: Invocation, config: Datum, default: str) -> None:
        self._call = call
        given = option(config, "properties", Kind.STRING | Kind.MAP, default)
        self._by_pattern: dict[str, str] = {_ANY_NAME: given} if type(given) is str else dict(given)
        self._default = self._by_pattern.pop(_ANY_NAME, "overwrite")
        self._by_name = dict(self._by_pattern)
        self._keeps_lists = flag_option(config, "singleElementAsArray", False)
        for mode in (self._default, *self._by_pattern.values()):
            if type(mode) is not str or mode.lower() not in _MODES:
                raise argument_error("`properties` takes 'discard', 'overwrite' or 'combine'")

    async def merged(self, elements: Iterable[Element]) -> dict[str, Value]:
        merged: dict[str, Value] = {}
        for element in elements:
            for name, value in (await storable(self._call, element.current_properties())).items():
                mode = await self._mode_of(name) if name in merged else "overwrite"
                if mode != "discard":
                    merged[name] = self._both(merged[name], value) if mode == "combine" else value
                if mode == "combine" and type(combined := merged[name]) is list:
                    await self._call.spend(len(combined))
        return merged

    async def _mode_of(self, name: str) -> str:
        if name not in self._by_name:
            self._by_name[name], meter = self._default, self._call.meter
            for pattern, mode in self._by_pattern.items():
                await self._call.spend(matching.compiling_work(pattern))
                matches = partial(matching.matches, name, pattern, meter.charge, meter.matcher)
                if await meter.resumed(matches):
                    self._by_name[name] = mode
                    break
        return self._by_name[name].lower()

    def _both(self, *values: Datum) -> Datum:
        items = (item for it in values for item in (it if type(it) is list else [it]))
        distinct = list({equivalence_key(item): item for item in items}.values())
        return distinct[0] if len(distinct) == 1 and not self._keeps_lists else bounded(distinct)


async def _merge_nodes(call: Invocation, given: Datum, config: Datum) -> Records:
    nodes: list[Node] = list(dict.fromkeys(await elements_of(call, "nodes", given)))
    if not nodes:
        return []
    first, others = nodes[0], [node for node in nodes[1:] if not node.deleted]
    properties = await _PropertyRules(call, config, "overwrite").merged([first, *others])
    if others:
        labels = {label for node in others for label in node.current_labels()}
        await _move_relationships(call, [first, *others], config)
        await call.store.delete(others, detach=True)
        call.store.set_labels(first, add=labels)
        call.store.set_properties(first, properties)
    return [[first]]


async def _move_relationships(call: Invocation, nodes: list[Node], config: Datum) -> None:
    """The ends of a relationship are fixed, so a moved one is replaced by a copy.

    ``produceSelfRel: false`` drops the loops of the other nodes. Only with ``mergeRels`` does it
    also drop the relationships between the merged nodes, as in APOC.
    """
    store, first, merged = call.store, nodes[0], set(nodes)
    combines = flag_option(config, "mergeRels", False)
    makes_loops = flag_option(config, "produceSelfRel", True)
    preserves_loops = flag_option(config, "preserveExistingSelfRels", True)
    groups: dict[Hashable, tuple[Node, Node, list[Relationship]]] = {}
    obsolete: list[Relationship] = []
    for it in await relationships_of(call, nodes if combines else nodes[1:]):
        await call.spend(5)
        if preserves_loops and it.source == it.target == first:
            continue
        source, target = (first if end in merged else end for end in (it.source, it.target))
        is_loop = source == target if combines else it.source == it.target
        if is_loop and not makes_loops:
            obsolete.append(it)
        else:
            key = (it.type, source, target) if combines else it
            groups.setdefault(key, (source, target, []))[2].append(it)
    rules = _PropertyRules(call, config, "combine")
    for source, target, group in groups.values():
        properties, oldest = await rules.merged(group), group[0]
        if (oldest.source, oldest.target) != (source, target):
            store.create_relationship(oldest.type, source, target, properties)
            obsolete += group
        elif len(group) > 1:
            store.set_properties(oldest, properties)
            obsolete += group[1:]
    await store.delete(obsolete)


async def relationships_of(call: Invocation, nodes: list[Node]) -> list[Relationship]:
    """Return the loaded relationships of ``nodes``, in the order of the nodes."""
    by_node: dict[bytes, list[Relationship]] = {node.id: [] for node in nodes}
    async with aclosing(adjacent(call, list(by_node), "both")) as pages:
        async for page in pages:
            call.keep(ELEMENT_BYTES * len(page))
            relationships = [it.relationship(call.store) for it in page]
            await call.load(relationships)
            for entry, relationship in zip(page, relationships, strict=True):
                by_node[entry.near].append(relationship)
    return list(dict.fromkeys(it for some in by_node.values() for it in some))


TABLE: Final = (
    built_in(
        "apoc.refactor.mergeNodes",
        {"nodes": Kind.LIST, "config": Kind.MAP},
        {"node": Kind.NODE},
        _merge_nodes,
        "Moves the labels, properties and relationships of nodes to the first, and deletes them.",
        {},
        writes=True,
        loads_arguments=True,
    ),
)
