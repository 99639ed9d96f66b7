"""Corpus: several clauses that write the same property or label of the same elements.

Each row binds two neighbours of a chain, ``x`` and ``y``, so one row's ``y`` is another's ``x``.
Unlike those of ``batches.py``, the rows may have no order, and Neo4j's result may be an accident of
its plan. The corpus therefore serves only to find changes between releases.
"""

import random
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Graph, single
from tests.oracle.regressions.contexts import CONTEXTS, placed
from tests.oracle.templates import chosen, lines

__all__ = ["cases"]

_IDS: Final = range(7)
_CHAIN: Final = (
    "CREATE (:Item:Open {id: 0, state: 'new'})"
    + "".join(f"-[:NEXT]->(:Item {{id: {number}, state: 'new'}})" for number in _IDS[1:]),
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
_PAIRS: Final = "MATCH (x:Item)«-[r:NEXT]->¦<-[r:NEXT]-»(y)"
_HOP: Final = "MATCH (x)«-[r]->¦<-[r]-»(y)"
_TIED: Final = "«x.id % 5¦x.id % 3¦x.id % 3 DESC¦x.id % 5, elementId(x)»"
"""Rows that tie share no element, so each order of a tie has the same result."""
_UNWIND: Final = "UNWIND «xs¦xs¦reverse(xs)¦xs[0..]¦[n IN xs WHERE n.id < 9]» AS x"
_INDEXED: Final = "UNWIND range(0, size(xs) - 1) AS i WITH xs[i] AS x"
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
    "ties": lines(f"""
        {_PAIRS} WITH * ORDER BY «{_TIED}¦x.id / 2»
        {_PAIRS} WITH *, {{at: x.id, tag: «elementId(x)¦randomUUID()»}} AS e ORDER BY e.at
    """),
    "a sorted list": lines(f"""
        MATCH (x:Item) WITH x ORDER BY x.id WITH collect(x) AS xs «{_UNWIND}¦{_INDEXED}» {_HOP}
        WITH COLLECT {{ «UNWIND $ids AS id MATCH (n:Item {{id: id}}) RETURN n
        …¦MATCH (n:Item) RETURN n ORDER BY n.id» }} AS xs «{_UNWIND}¦{_INDEXED}» {_HOP}
        MATCH (n:Item) WITH collect(n.id) AS known
        … UNWIND «[i IN $ids WHERE i IN known]¦range(0, size(known))» AS id
        … MATCH (x:Item {{id: id}}) {_HOP}
        MATCH p = (:Item {{id: 0}})-[*]->(:Item {{id: 6}}) WITH nodes(p) AS xs {_UNWIND} {_HOP}
    """),
    "a list with ties": lines(f"""
        MATCH (x:Item) WITH x ORDER BY {_TIED} WITH collect(x) AS xs «{_UNWIND}¦{_INDEXED}» {_HOP}
        MATCH (x:Item) WITH x ORDER BY «{_TIED}¦x.id / 2» WITH collect(x) AS xs {_UNWIND} {_HOP}
    """),
    "an unsorted list": lines(f"""
        MATCH (x:Item) WITH collect(«¦DISTINCT »x) AS xs «{_UNWIND}¦{_UNWIND}¦{_INDEXED}» {_HOP}
        WITH «COLLECT {{ MATCH (n:Item) RETURN n }}¦[(n:Item)-->() | n]» AS xs {_UNWIND} {_HOP}
        {_PAIRS} WITH collect([x, r, y]) AS hops UNWIND hops AS hop
        … WITH hop[0] AS x, hop[1] AS r, hop[2] AS y
    """),
    "rows of a procedure": lines(f"""
        CALL apoc.cypher.run('{_PAIRS} RETURN x, r, y«¦ ORDER BY x.id¦ ORDER BY {_TIED}»', {{}})
        … YIELD value WITH value.x AS x, value.r AS r, value.y AS y
    """),
    "repeated keys": lines(f"""
        UNWIND «[1, 2, 1]¦[2, 2, 3, 1, 2]¦$ids + [3, 0]» AS id «MATCH¦MERGE» (x:Item {{id: id}})
        … WITH x {_HOP}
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
_FEATURES: Final = (*["plain writes"] * 4, *_VALUES, *_WRAPPERS, *_BETWEEN)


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
        rows = chosen(chance, chance.choice(_STARTS[order]))
        yield _case(chance, rows, chosen(chance, " ".join(clauses)), f"{order}, {feature}")


def _case(chance: random.Random, rows: str, writes: str, topic: str) -> Case:
    text = f"{rows} {writes}"
    parameters = {name: value for name, value in _PARAMETERS.items() if f"${name}" in text}
    if chance.random() < 0.4:
        context = chance.choice(CONTEXTS)
        text = placed(chance, context, rows, "xry", writes, parameters)
        topic += f", in {context}"
    return single(text, parameters, graph=chance.choice(_GRAPHS), topic=topic)
