"""``apoc.meta``: the schema and the counts of the graph, in APOC's formats."""

from collections import Counter
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.common.security.actions import SCHEMA_LISTINGS
from cluster_core.cypher.functions.apoc.conversions import kind_name
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, adjacent
from cluster_core.cypher.procedures.arguments import option
from cluster_core.cypher.procedures.census import STORED_KINDS, census_of, sampled
from cluster_core.cypher.procedures.schema import GRAPH, virtual_graph
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Records, built_in
from cluster_core.cypher.procedures.survey import Degrees, Survey
from cluster_core.cypher.store import Index, Search
from cluster_core.cypher.values import Datum, Kind
from cluster_core.scan.plan import Direction

__all__ = ["TABLE"]

_DATA: Final = {
    **dict.fromkeys(("label", "property"), Kind.STRING),
    "count": Kind.INTEGER,
    **dict.fromkeys(("unique", "index", "existence"), Kind.BOOLEAN),
    "type": Kind.STRING,
    "array": Kind.BOOLEAN,
    "sample": Kind.LIST,
    **dict.fromkeys(("left", "right"), Kind.INTEGER),
    **dict.fromkeys(("other", "otherLabels"), Kind.LIST),
    "elementType": Kind.STRING,
}
_COUNTS: Final = ("labelCount", "relTypeCount", "propertyKeyCount", "nodeCount", "relCount")
_STATS: Final = {
    **dict.fromkeys(_COUNTS, Kind.INTEGER),
    **dict.fromkeys(("labels", "relTypes", "relTypesCount", "stats"), Kind.MAP),
}
_PATTERNS: Final[dict[Direction, str]] = {"out": "(:{})-[:{}]->()", "in": "()-[:{1}]->(:{0})"}


class _Schema:
    """A survey, with the indexes and constraints of its properties."""

    def __init__(self, survey: Survey, indexes: list[Index]) -> None:
        self.survey = survey
        self._indexes: dict[tuple[bool, str, str], list[Index]] = {}
        for it in indexes:
            for name in it.properties:
                self._indexes.setdefault((it.for_relationships, it.label, name), []).append(it)
        self.neighbors: dict[str, dict[tuple[str, bool], list[str]]] = {}
        """For each label, the labels at the other end by type, and True for outgoing."""
        for source, type_, target in sorted(survey.connections):
            for near, outward, far in ((source, True, target), (target, False, source)):
                self.neighbors.setdefault(near, {}).setdefault((type_, outward), []).append(far)

    @classmethod
    async def of(cls, call: Invocation, config: Datum) -> _Schema:
        return cls(await Survey(call, config).take(), await call.store.indexes())

    def properties(self, name: str, *, of_type: bool) -> dict[str, dict[str, Datum]]:
        profile = (self.survey.types if of_type else self.survey.labels)[name]
        described = {}
        for key, stored_type in sorted(profile.properties.items()):
            kind = STORED_KINDS.get(stored_type, Kind.LIST)
            indexes = self._indexes.get((of_type, name, key), ())
            described[key] = {
                "type": kind_name(kind),
                "array": kind is Kind.LIST,
                "indexed": any(it.unique or not it.is_constraint for it in indexes),
                "unique": any(it.unique for it in indexes),
                "existence": any(it.kind in ("exists", "key") for it in indexes),
            }
        return described

    def degrees(self, label: str, type_: str, outward: bool) -> Degrees:
        return self.survey.labels[label].degrees.get((type_, outward)) or Degrees()


def _data_record(**columns: Datum) -> list[Datum]:
    blank = {Kind.INTEGER: 0, Kind.BOOLEAN: False, Kind.LIST: []}
    return [columns.get(name, blank.get(kind)) for name, kind in _DATA.items()]


async def _data(call: Invocation, config: Datum) -> Pages:
    schema = await _Schema.of(call, config)
    for element, names in (("node", schema.survey.labels), ("relationship", schema.survey.types)):
        for name in names:
            properties = schema.properties(name, of_type=element == "relationship")
            others = sorted(names[name].other_labels - {name})
            yield (
                _data_record(
                    label=name,
                    property=key,
                    index=it["indexed"],
                    elementType=element,
                    otherLabels=others if it["unique"] else [],
                    **it,
                )
                for key, it in properties.items()
            )
            await call.spend(5 * len(properties))
    for label, neighbors in sorted(schema.neighbors.items()):
        for type_, others in ((key[0], it) for key, it in sorted(neighbors.items()) if key[1]):
            out = schema.degrees(label, type_, True)
            record = partial(
                _data_record,
                type="RELATIONSHIP",
                other=others,
                count=out.nodes,
                array=out.relationships > out.nodes,
                left=out.relationships // max(out.nodes, 1),
                right=out.opposite // max(out.nodes, 1),
            )
            yield [
                record(label=label, property=type_, elementType="node"),
                record(label=type_, property=label, elementType="relationship"),
            ]


async def _schema(call: Invocation, config: Datum) -> Records:
    schema = await _Schema.of(call, config)
    labels, types = schema.survey.labels, schema.survey.types
    value: dict[str, Datum] = {}
    of_types = {name: schema.properties(name, of_type=True) for name in types}
    for label, profile in labels.items():
        value[label] = {
            "type": "node",
            "count": profile.count,
            "labels": sorted(profile.other_labels - {label}),
            "properties": schema.properties(label, of_type=False),
            "relationships": {  # a type has one entry, and "out" sorts last
                type_: {
                    "direction": "out" if outward else "in",
                    "count": schema.degrees(label, type_, outward).relationships,
                    "labels": others,
                    "properties": of_types[type_],
                }
                for (type_, outward), others in sorted(schema.neighbors.get(label, {}).items())
            },
        }
        await call.spend(5 * (len(profile.properties) + len(profile.degrees)))
    for name, profile in types.items():
        key = f"{name} (RELATIONSHIP)" if name in labels else name
        value[key] = {"type": "relationship", "count": profile.count, "properties": of_types[name]}
    return [[value]]


async def _graph(call: Invocation, config: Datum) -> Records:
    survey = await Survey(call, config).take()

    def estimate(label: str, type_: str, outward: bool) -> int:
        profile = survey.labels[label]
        seen = profile.degrees.get((type_, outward), Degrees()).relationships
        return min(
            max(seen * profile.count // max(profile.sampled, 1), 1), survey.types[type_].count
        )

    return await virtual_graph(
        call,
        survey,
        lambda label: {"name": label, "count": survey.labels[label].count},
        lambda source, type_, target: {
            "type": type_,
            "count": survey.types[type_].count,
            "out": estimate(source, type_, True),
            "in": estimate(target, type_, False),
        },
    )


async def _subgraph(call: Invocation, config: Datum) -> Records:
    """It also takes the older names of the filters. ``excludes`` has both labels and types."""

    def names(key: str) -> list[Datum]:
        return list(option(config, key, Kind.LIST, []))

    filters = {}
    for noun in ("Labels", "Rels"):
        filters[f"include{noun}"] = names(noun.lower()) or names(f"include{noun}")
        filters[f"exclude{noun}"] = names("excludes") + names(f"exclude{noun}")
    return await _graph(call, {**(config or {}), **filters})


async def _stats(call: Invocation) -> Records:
    """Only ``relTypes``, which ``stats`` repeats, needs all relationships."""
    async with census_of(call) as census:
        labels, types = await census.counts("nodes"), await census.counts("edges")
        patterns = Counter({f"()-[:{name}]->()": count for name, count in types.items()})
        known = await census.connections() if call.yielded & {"relTypes", "stats"} else Counter()
        for ((type_,), *ends), count in (known or {}).items():
            for pattern, end in zip(_PATTERNS.values(), ends, strict=True):
                patterns.update({pattern.format(label, type_): count for label in end})
            await call.spend(10)
        for label in labels if known is None else ():
            await _count_patterns(call, label, patterns)
        keys = await census.property_keys() if call.yielded & {"propertyKeyCount", "stats"} else ()
        counts = len(labels), len(types), len(keys), await census.node_count()
    stats: dict[str, Datum] = dict(zip(_COUNTS, (*counts, sum(types.values())), strict=True))
    stats |= {"labels": labels, "relTypes": dict(sorted(patterns.items()))}
    return [[*stats.values(), types, stats]]


async def _count_patterns(call: Invocation, label: str, patterns: Counter[str]) -> None:
    before = len(patterns)
    async with aclosing(sampled(call, Search("nodes", (label,)))) as pages:
        async for nodes in pages:
            for side, pattern in _PATTERNS.items():
                async with aclosing(adjacent(call, [it.id for it in nodes], side)) as entries:
                    async for page in entries:
                        for type_, count in Counter(it.type for it in page).items():
                            patterns[pattern.format(label, type_)] += count
    call.keep(ELEMENT_BYTES * (len(patterns) - before))


_CONFIG: Final = {"config": Kind.MAP}

TABLE: Final = (
    built_in(
        "apoc.meta.data",
        _CONFIG,
        _DATA,
        _data,
        "Lists the properties and outgoing types of each label and type, from a sample.",
        {},
        also_needs=SCHEMA_LISTINGS,
    ),
    built_in(
        "apoc.meta.schema",
        _CONFIG,
        {"value": Kind.MAP},
        _schema,
        "Returns the properties and connections of each label and type, from a sample.",
        {},
        also_needs=SCHEMA_LISTINGS,
    ),
    *(
        built_in(
            f"apoc.meta.{name}",
            _CONFIG,
            GRAPH,
            _subgraph if name == "subGraph" else _graph,
            "Returns labels and their connections as a virtual graph with counts, from a sample.",
            {},
        )
        for name in ("graph", "graphSample", "subGraph")
    ),
    built_in("apoc.meta.stats", {}, _STATS, _stats, "Counts the nodes and relationships."),
)
