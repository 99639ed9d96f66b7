"""Corpus: a loader whose batch repeats keys, and that goes on to read what it has merged."""

import random
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Graph, single
from tests.oracle.regressions.contexts import CONTEXTS, placed
from tests.oracle.templates import chosen, lines

__all__ = ["cases"]

_GRAPH: Final = Graph(
    ("CREATE (:Item {id: 0, fresh: false})-[:HAS {id: 0, fresh: false}]->(:Item {id: -1})",),
    ("CREATE CONSTRAINT item_id FOR (n:Item) REQUIRE n.id IS UNIQUE",),
)
_ROWS: Final = "UNWIND range(0, size($keys) - 1) AS at WITH at, $keys[at] AS key"
_ENDS: Final = "MATCH (a:Item {id: 0}), (b:Item {id: -1})"
_ACTIONS: Final = "ON CREATE SET e.fresh = true ON MATCH SET e.fresh = false«¦, e.last = at»"
_ON_MATCH: Final = "{«fresh: false¦fresh: false, last: at¦»}"
_MERGES: Final = {
    "MERGE": lines(f"""
        MERGE (e:Item {{id: key}}) {_ACTIONS}
        {_ENDS} MERGE (a)-[e:HAS {{id: key}}]->(b) {_ACTIONS}
    """),
    "apoc.merge": lines(f"""
        CALL apoc.merge.node«¦¦.eager»(['Item'], {{id: key}}, {{fresh: true}}, {_ON_MATCH})
        … YIELD node AS e
        {_ENDS} CALL apoc.merge.relationship«¦¦.eager»(a, 'HAS', {{id: key}}, {{fresh: true}}, b,
        … {_ON_MATCH}) YIELD rel AS e
    """),
}
_USES: Final = lines("""
    WITH * WHERE «¦NOT »e.fresh CREATE (:Log {key: key, at: at})
    CREATE (:Log {at: at, seen: e.«fresh¦last»})
    SET e.«count = coalesce(e.count, 0) + 1¦last = -at¦fresh = null¦before = e.last»
    FOREACH (_ IN CASE WHEN e.fresh THEN [1] ELSE [] END | SET e.first = at)
    WITH «e.fresh AS seen, count(*)¦at AS seen, max(e.last)» AS n CREATE (:Log {seen: seen, n: n})
""")
_RESULTS: Final = "RETURN at, «e¦e.fresh¦e.last¦properties(e)» AS seen"


def cases(chance: random.Random, rows: int = 7) -> Iterator[Case]:
    while True:
        kind = chance.choice([*_MERGES])
        distinct = chance.choice((2, rows // 2, 10 * rows))
        parameters = {"keys": [chance.randrange(distinct) for _ in range(rows)]}
        is_nested = chance.random() < 0.4
        use = chance.choice(_USES if is_nested else [*_USES, _RESULTS])
        writes = chosen(chance, f"{chance.choice(_MERGES[kind])} {use}")
        text, topic = f"{_ROWS} {writes}", f"repeated keys, {kind}"
        if is_nested:
            context = chance.choice(CONTEXTS)
            text = placed(chance, context, _ROWS, ("at", "key"), writes, parameters)
            topic += f", in {context}"
        yield single(text, parameters, graph=_GRAPH, topic=topic)
