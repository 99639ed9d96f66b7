"""Corpus: several clauses that write the same property or label of the same elements.

Each row binds two neighbours of a chain, ``x`` and ``y``, so one row's ``y`` is another's ``x``.
Unlike those of ``batches.py``, the rows may have no order, and Neo4j's result may be an accident of
its plan. The corpus therefore serves only to find changes between releases.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Graph, single
from tests.oracle.templates import chosen, lines

__all__ = ["cases"]

_CHAIN: Final = (
    "CREATE (:Item:Open {id: 0, state: 'new'})"
    + "".join(f"-[:NEXT]->(:Item {{id: {number}, state: 'new'}})" for number in range(1, 7)),
)
_GRAPHS: Final = (
    Graph(_CHAIN),
    Graph(_CHAIN, ("CREATE CONSTRAINT item_id FOR (n:Item) REQUIRE n.id IS UNIQUE",)),
)
_PARAMETERS: Final = {
    "ids": [0, 1, 2, 3, 4, 5],
    "key": "state",
    "new": {"state": "sent"},
    "state": "given",
}
_STARTS: Final = {
    "rows without an order": lines("""
        MATCH (x:Item)<-[r:NEXT]-(y«¦:Item»)
        MATCH (x:Item)-[r:NEXT]->(y«¦:Item»)«¦ WHERE x.id < 4¦ WHERE x.id IN $ids»
        MATCH (x:Item) «¦OPTIONAL ¦WITH x »MATCH (x)«-[r]->¦<-[r]-»(y)
        UNWIND [1, 2] AS round MATCH (x:Item)-[r:NEXT]->(y)
    """),
    "a walk": lines("""
        MATCH (:Item {id: 0})«-[*0..]->¦-[:NEXT]->*¦ (()-->())* »(x)-[r]->(y)
        MATCH (:Item {id: 6})<-[*0..]-(x)<-[r]-(y)
        MATCH (y)<-[r]-(x)<-[*0..]-(:Item {id: 0})
    """),
    "ordered rows": lines("""
        UNWIND «$ids¦[3, 2, 1]¦range(0, 4)» AS id MATCH (x:Item {id: id})«-[r]->¦<-[r]-»(y)
        MATCH (x:Item)-[r:NEXT]->(y) WITH * ORDER BY x.id«¦ DESC»
    """),
}
_STATE: Final = lines("""
    SET @.state = '§'
    SET @.state = «$state¦§»
    SET @ += {state: '§'}
    «SET @.state = '§'¦REMOVE @.state»
""")
_LABEL: Final = ("SET @:Open", "REMOVE @:Open")
_VALUES: Final = {
    "a map parameter": "SET @«.state = $new.state¦.state = $new['state']¦ += $new»",
    "a computed key": "SET @.state = «$new[$key]¦$new[toLower('STATE')]¦$ids[@.id]»",
    "a function": "SET @.state = «toLower(type(r))¦toString(@.id)¦size(labels(@))¦abs(r.w)»",
}
"""Writes whose value may seem to read the graph."""
_WRAPPERS: Final = {
    "FOREACH": "FOREACH (n IN «[@]¦[x, y]¦CASE WHEN @.id > 1 THEN [@] ELSE [] END» | ¤)",
    "a comprehension": "FOREACH (n IN «[(x)-[:NEXT]-(m) | m]¦[(@)-->(m) | m]¦[m IN [@] | m]» | ¤)",
    "COLLECT": "FOREACH (n IN COLLECT { MATCH «(x)-[:NEXT]-¦(x)--¦(@)-->»(m) RETURN m } | ¤)",
    "CALL": "WITH * CALL (@) { «WITH @ AS n¦MATCH (@)-[:NEXT]->(n)» ¤ }",
}
"""``¤`` stands for a write of ``n``."""
_AGAIN: Final = "MATCH (x:Item {id: «1¦2¦4»})-[r:NEXT]->(y)"
_WINDOW: Final = "a choice of rows"
"""It needs fully ordered rows. Among tied ones, any choice would be right."""
_BETWEEN: Final = {
    "LIMIT": f"WITH «1 AS one LIMIT 1 {_AGAIN}¦1 AS one LIMIT 2 {_AGAIN}¦* LIMIT 50»",
    _WINDOW: "WITH * «LIMIT 1¦LIMIT 1¦LIMIT 2¦SKIP 1»",
    "a projection": "WITH «*¦DISTINCT x, r, y¦* WHERE x.id <> 2¦* ORDER BY y.id DESC»",
    "an aggregation": f"WITH count(*) AS count {_AGAIN}",
    "a pattern": "WITH * MATCH (y«:Item¦:Item|Other¦:!Other»)",
}
_FEATURES: Final = ("plain writes", *_VALUES, *_WRAPPERS, *_BETWEEN)


def cases(chance: random.Random) -> Iterator[Case]:
    """Each statement has one feature, so that the topic of a regression names its cause."""
    while True:
        feature = chance.choice(_FEATURES)
        order = chance.choice(("a walk", "ordered rows") if feature == _WINDOW else [*_STARTS])
        count = chance.choice((2, 2, 3))
        if feature not in _VALUES and chance.random() < 0.3:
            writes = [*chance.sample(_LABEL, 2), chance.choice(_LABEL)][:count]
        else:
            writes = chance.choices(_STATE, k=count)
        place = chance.choice((0, 1, count - 1))
        if feature in _VALUES:
            writes[place] = _VALUES[feature]
        elif feature in _WRAPPERS:
            writes[place] = _WRAPPERS[feature].replace("¤", writes[place].replace("@", "n"))
        targets = [*chance.sample("xy", 2), chance.choice("xy")]
        clauses = [
            write.replace("@", target).replace("§", str(number))
            for number, (write, target) in enumerate(zip(writes, targets, strict=False))
        ]
        if feature in _BETWEEN:
            clauses.insert(max(place, 1), _BETWEEN[feature])
        text = chosen(chance, " ".join((chance.choice(_STARTS[order]), *clauses)))
        parameters = {name: value for name, value in _PARAMETERS.items() if f"${name}" in text}
        yield single(text, parameters, graph=chance.choice(_GRAPHS), topic=f"{order}, {feature}")
