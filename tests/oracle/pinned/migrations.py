"""Corpus: migrations whose rows are a list that has passed through functions.

Two clauses then write one label or property, so the result shows whether the items are ordered.
"""

import random
import re
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Graph, single
from tests.oracle.regressions.contexts import APOC_CONTEXTS, placed
from tests.oracle.templates import chosen, lines

__all__ = ["cases"]

_STEPS: Final = 12
_CHAIN: Final = (
    "UNWIND @ AS id CREATE (s:Step {id: id}) WITH collect(s) AS steps "
    f"UNWIND range(1, {_STEPS - 1}) AS at WITH steps[at - 1] AS a, steps[at] AS b "
    "CREATE (a)-[:NEXT]->(b)"
)
_ASCENDING: Final = (_CHAIN.replace("@", f"range(1, {_STEPS})"),)
_DESCENDING: Final = (_CHAIN.replace("@", f"range({_STEPS}, 1, -1)"),)
_GRAPHS: Final = (
    Graph(_ASCENDING),
    Graph(_ASCENDING, ("CREATE CONSTRAINT step_id FOR (n:Step) REQUIRE n.id IS UNIQUE",)),
)
_BY_HASH: Final = re.compile(r"apoc\.coll\.(disjunction|intersection|subtract|union)\(")
"""Neo4j orders their items by hash, so small ids ascend. A second chain tells that from a rule."""
_ORDERS: Final = {
    "an unsorted list": "MATCH (s:Step)",
    "a sorted list": "MATCH (s:Step) WITH s ORDER BY s.id«¦ DESC»",
}
_HALVES: Final = "«s.id < 7¦s.id >= 7¦s.id % 2 = 0»"
_LISTS: Final = (
    "WITH {half} AS isFirst, s WITH collect(§) AS xs, "
    "collect(CASE WHEN isFirst THEN § END) AS some, "
    "collect(CASE WHEN NOT isFirst THEN § END) AS others, "
    "collect(CASE WHEN s.id = 12 THEN § END) AS final"
)
"""``§`` stands for an item: a step, or its id."""
_FUNCTIONS: Final = {
    "a selection": lines("""
        apoc.coll.«subtract¦removeAll¦disjunction»(@, «[]¦final»)
        apoc.coll.intersection(@, «xs¦some»)
        apoc.«coll.toSet¦convert.toSet¦convert.toList¦coll.dropDuplicateNeighbors»(@)
        apoc.coll.duplicates(apoc.coll.flatten([x IN @ | [x, x]]))
        «apoc.coll.remove(@, 99)¦reverse(@)¦coalesce(@, [])¦nullIf(@, [])¦@[0..]»
        [entry IN apoc.coll.frequencies(@) | entry.item]
        apoc.«map.get({k: @}, 'k')¦map.merge({k: @}, {n: 1}).k¦map.values({k: @}, ['k'])[0]»
    """),
    "nested lists": lines("""
        apoc.coll.flatten(«[x IN @ | [x]]¦[@]¦apoc.coll.partition(@, 5)¦[[@]], true¦@»)
        [pair IN apoc.coll.zip(@, «xs¦range(1, 20)») | pair[0]]
        head(apoc.coll.partition(@, 50))
    """),
    "a concatenation": lines("""
        apoc.coll.«union¦unionAll¦disjunction»(«@, []¦[], @¦@, final»)
        apoc.coll.«insert(@, 99, null)¦insertAll(@, 0, «[]¦final»)¦set(@, 99, null)»
        (@ + «[]¦final»)
    """),
}
"""``@`` stands for a list."""
_JOINED: Final = lines("""
    apoc.coll.«union¦unionAll¦disjunction»(some, others)
    «(some + others)¦apoc.coll.flatten([some, others])¦apoc.coll.insertAll(others, 0, some)»
""")
_OF_IDS: Final = lines("""
    apoc.coll.sort(xs)
    toIntegerList(«xs¦toStringList(xs)¦toFloatList(xs)»)
    apoc.coll.«intersection(«$ids, xs¦xs, $ids»)¦subtract($ids, final)¦union($ids, xs)»
""")
_OF_STEPS: Final = lines("""
    apoc.coll.sortNodes(xs, 'id')
    [m IN apoc.coll.sortMaps([x IN xs | {id: x.id, x: x}], 'id') | m.x]
    [m IN apoc.coll.sortMulti([x IN xs | {id: x.id, x: x}], ['^id']) | m.x]
""")
_GROUPED: Final = lines("""
    WITH s.id / 4 AS group, collect(§) AS part «¦ORDER BY group »WITH collect(part) AS parts
    … WITH apoc.coll.flatten(parts) AS xs
    WITH collect(«[§]¦[§, §]») AS parts WITH apoc.coll.flatten(parts) AS xs
""")
_WRITES: Final = lines("""
    SET b:Last REMOVE a:Last
    «SET a.last = false SET b.last = true¦SET b.last = true SET a.last = false»
    REMOVE a:Last SET b:Last
""")
_PAIRS: Final = "apoc.coll.«pairsMin(xs)¦pairs(xs)¦zip(xs, tail(xs))¦zip(xs[..-1], xs[1..])»"
_COUNTED: Final = (
    "WITH count(*) AS pairs MATCH (s:Step) WITH collect(s) AS steps, "
    "count(CASE WHEN s:Last OR s.last THEN 1 END) AS last "
    "FOREACH (s IN steps | REMOVE s:Last, s.last) RETURN last"
)
"""Neighbours in an unsorted list are random, but the number of last steps is not."""


def cases(chance: random.Random) -> Iterator[Case]:
    while True:
        (order,) = chance.choices([*_ORDERS], (2, 1))
        rows, graph = chosen(chance, _ORDERS[order]), chance.choice(_GRAPHS)
        writes = chosen(chance, chance.choice(_WRITES))
        if chance.random() < 0.04:
            pairs = f"WITH collect(s) AS xs UNWIND {chosen(chance, _PAIRS)} AS pair"
            text = f"{rows} {pairs} WITH pair[0] AS a, pair[1] AS b {writes} {_COUNTED}"
            yield single(text, graph=graph, topic=f"{order}, neighbours")
            continue
        item = chance.choice(("s", "s.id"))
        kind, lists, items = _list(chance, item)
        unwound = "UNWIND @ AS x" if chance.random() < 0.7 else "WITH @ AS items UNWIND items AS x"
        start = "WITH x AS a MATCH (a)" if item == "s" else "MATCH (a:Step {id: x})"
        rows += f" {lists.replace('§', item)} {unwound.replace('@', items)} {start}-[:NEXT]->(b)"
        parameters = {"ids": [*range(_STEPS, 0, -1)]} if "$ids" in rows else {}
        text, topic = f"{rows} {writes}", f"{order}, {kind}"
        if chance.random() < 0.15:
            context = chance.choice(APOC_CONTEXTS)
            text = placed(chance, context, rows, "ab", writes, parameters)
            topic += f", in {context}"
        yield single(text, parameters, graph=graph, topic=topic)
        if _BY_HASH.search(text):
            yield single(text, parameters, graph=graph._replace(data=_DESCENDING), topic=topic)


def _list(chance: random.Random, item: str) -> tuple[str, str, str]:
    """Return a topic, the clauses that collect some lists, and an expression of those."""
    lists = _LISTS.format(half=chosen(chance, _HALVES))
    source = chance.choices(("one", "two", "typed", "groups"), (12, 3, 2, 3))[0]
    if source == "groups":
        grouped = chosen(chance, chance.choice(_GROUPED))
        return "flattened groups", grouped, chosen(chance, "«xs¦xs¦apoc.coll.toSet(xs)»")
    if source == "typed":
        typed = chance.choice(_OF_STEPS if item == "s" else _OF_IDS)
        return "a sort or a conversion", lists, chosen(chance, typed)
    kind, items = "two lists", chance.choice(_JOINED)
    if source == "one":
        kind = chance.choice([*_FUNCTIONS, "a selection"])
        items = chance.choice(_FUNCTIONS[kind]).replace("@", "xs")
    if chance.random() < 0.3:
        items = chance.choice(_FUNCTIONS["a selection"]).replace("@", chosen(chance, items))
    return kind, lists, chosen(chance, items)
