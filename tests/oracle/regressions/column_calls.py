"""Corpus: functions and procedures over so many rows that they run for whole columns."""

import random
from collections.abc import Iterator
from itertools import cycle
from typing import Final

from tests.oracle.cases import Case, Graph, single
from tests.oracle.templates import chosen, lines

__all__ = ["cases"]

_ROWS: Final = 400
_GRAPH: Final = Graph(
    (
        f"""UNWIND range(1, {_ROWS}) AS id
        WITH id, ['Ada L', 'straße', '', 'a,b,,', 'ÉCOLE_2', ' x😀y ', 'baab'] AS words
        CREATE (:Item {{id: id, number: id % 7 - 2.5, list: [id % 3, id % 5, 1],
            text: CASE WHEN id % 11 > 0 THEN words[id % 7] + id + words[id % 5] END,
            at: datetime({{epochSeconds: id * 987654, timezone: '+01:00'}})}})""",
        "MATCH (a:Item) MATCH (b:Item {id: a.id / 3}) CREATE (a)-[:UP {w: a.id % 4 + 1.0}]->(b)",
        "MATCH (a:Item) WHERE a.id % 9 = 0 SET a:Ninth CREATE (a)-[:SELF {w: 1.0}]->(a)",
    ),
    ("CREATE CONSTRAINT item FOR (n:Item) REQUIRE n.id IS UNIQUE",),
)
_READS: Final = lines(r"""
    RETURN n.id, apoc.text.replace(n.text, '«[aeiou]+¦(a)|(b)¦a*¦^a¦\\d$¦(?i)é»', '«_¦<$0>¦»')
    RETURN n.id, apoc.text.«split¦regexGroups»(n.text, '«,¦[ ,]+¦(\\d)¦^a¦b*»')
    RETURN n.id, apoc.text.«camelCase¦snakeCase¦swapCase¦clean¦slug¦urlencode¦capitalizeAll»(n.text)
    RETURN n.id, apoc.text.«distance¦levenshteinSimilarity¦sorensenDiceSimilarity»(n.text, 'Ada 1')
    RETURN n.id, apoc.«util.md5([n.text, n.id])¦convert.toJson([n.text, n.list, n.number])»
    RETURN n.id, apoc.map.«merge(n {.id, .text}, {id: 0})¦setKey(n {.id}, n.text, n.list)»
    RETURN n.id, apoc.coll.«sort¦max¦duplicates¦pairs¦dropDuplicateNeighbors»(n.list)
    RETURN n.id, «n.number¦n.list¦[n.id % 3, null]» IN [i IN range(0, 40) | «i - 2.5¦[i % 3, 1, 1]»]
    RETURN n.id, apoc.«label.exists(n, 'Ninth')¦node.labels(n)¦any.property(n, 'text')»
    RETURN n.id, apoc.node.degree«¦.in¦.out»(n«¦, 'UP'¦, 'SELF'»)
    RETURN n.id, apoc.date.format(n.id * 987654, 's', '«yyyy-MM-dd¦EEE HH:mm»'«¦, 'Asia/Tokyo'»)
    RETURN n.id, «date¦datetime».truncate('«week¦month»', n.at),
    … duration.between(n.at, date('2000'))
    RETURN n.id, point.distance(point({x: n.id, y: n.number}), point({x: 0, y: 1}))
    RETURN n.id % 3, «min¦max»(«toUpper(n.text)¦n.at¦apoc.text.lpad(n.text, 9, '.')»)
    RETURN n.id, apoc.cypher.runFirstColumn«Single¦Many»('MATCH (n)-[:UP]->(m) RETURN m.id', {n: n})
    CALL apoc.when(n.number > 0, 'RETURN n.text AS v', 'MATCH (n)<--(m) RETURN «m.id¦count(m)»
    … AS v', {n: n}) YIELD value RETURN n.id, value.v
    CALL apoc.path.expandConfig(n, {relationshipFilter: '«UP>¦UP¦<UP|SELF»', maxLevel: 2})
    … YIELD path RETURN n.id, [m IN nodes(path) | m.id]
    MATCH p = ANY SHORTEST (n) ((x)-[:UP]->(y) WHERE x.number <> y.number)«*¦+» (m:Item)
    … RETURN n.id, m.id, length(p)
""")


def cases(chance: random.Random) -> Iterator[Case]:
    """Yield each kind of read in turn."""
    for template in cycle(_READS):
        text = f"MATCH (n:Item) {chosen(chance, template)}"
        yield single(text, graph=_GRAPH, topic="a call for each row")
