"""Corpus: a loader that repeats keys, and copies a value of each row's call to the nodes it links.

The pattern after its ``UNWIND`` may find what the calls create, so all calls run before it. Each
row must still copy the value of its own call, although the copy writes the same key. The links lead
to other nodes than the calls do: for an update of a row's own node, ``neo4j-differences.md`` has
another rule.
"""

import random
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Graph, single
from tests.oracle.templates import chosen, lines

__all__ = ["cases"]

_KEYS: Final = ([1, 2, 1, 3, 2, 1], [1, 2, 3, 1, 2, 3], [1, 2, 1, 2, 1, 2])
"""No key repeats in the next row. Neo4j's ``UNWIND`` reads that row ahead, and a release that runs
all calls first would then agree by accident.
"""
_DATA: Final = (
    "UNWIND range(100, 105) AS id CREATE (:Page {id: id, v: -1, w: 0})",
    "UNWIND range(1, 3) AS id CREATE (:Source {id: id, v: -1})",
)
_GRAPHS: Final = (
    Graph(_DATA),
    Graph(_DATA, ("CREATE CONSTRAINT page_id FOR (n:Page) REQUIRE n.id IS UNIQUE",)),
)
_CALLS: Final = lines("""
    CALL apoc.merge.node(['Page'], {id: row.id}, {v: row.at}, {v: row.at}) YIELD node AS n
    CALL apoc.cypher.«doIt¦runWrite»('MERGE (p:Page {id: $row.id}) ON MATCH SET p:Again
    … SET p.v = $row.at RETURN p', {row: row}) YIELD value WITH row, value.p AS n
    MATCH (n:Source {id: row.id}) CALL apoc.cypher.doIt('MERGE (:Page {id: row.id})
    … «MERGE (s:Source {id: row.id}) SET s¦SET n».v = row.at RETURN 1', {n: n, row: row})
    … YIELD value WITH row, n
""")
_LINKS: Final = "UNWIND row.links AS key MATCH (p:Page {id: key})"
_COPIES: Final = {
    "an update": lines("""
        SET p.v = @«¦, p.w = 1¦, n.seen = true»
        SET p += «{v: @}¦n {.v}»
        WITH *, {p: p} AS map SET (map.p).v = @
    """),
    "a nested update": lines("""
        FOREACH (x IN «[1] | SET p.v = @¦range(0, @) | SET p.v = x»)
        CALL (n, p) { SET p.v = @ }
        CALL (n, key) { MATCH (q:Page {id: key}) SET q.v = @ }
    """),
    "a new element": lines("""
        CREATE (q:Log {key: key}) SET q.v = @
        MERGE (q:Log {key: key}) ON CREATE SET q.v = @«¦ ON MATCH SET q.v = @»
    """),
    "a procedure": lines("""
        CALL apoc.create.«setProperty(p, 'v', @)¦setProperties(p, ['v'], [@])» YIELD node ¤
        CALL apoc.create.removeProperties(p, ['v']) YIELD node SET p.w = @
        CALL apoc.atomic.«add¦subtract»(p, 'v', @) YIELD newValue ¤
        CALL apoc.merge.node(['Page'], {id: key}, {}, {v: @}) YIELD node ¤
    """),
    "dynamic Cypher": lines("""
        CALL apoc.cypher.doIt('SET p.«v¦w» = v RETURN 1', {p: p, v: @}) YIELD value AS done ¤
        CALL apoc.do.when(@ > 2, 'SET p += «data¦row.data»', 'SET p.w = 2',
        … {p: p, data: row.data, row: row}) YIELD value AS done ¤
        CALL apoc.do.when(«@ > 2¦@ > 2¦n:Again», 'SET a.seen = true, p.w = 1', 'SET p.w = 2',
        … {a: n, p: p}) YIELD value AS done ¤
    """),
    "a clause after another call": lines("""
        CALL apoc.cypher.doIt('MERGE (q:Log {key: key}) SET «q.v = 1¦q += data» RETURN 1',
        … {key: key, data: row.data}) YIELD value AS done «RETURN row.at, @¦RETURN n¦SET p.w = @»
        CALL apoc.merge.relationship(p, 'SEEN', {}, {}, p, {v: 1}) YIELD rel RETURN row.at, «@¦n»
    """),
    "dynamic Cypher that links": lines("""
        CALL apoc.do.when(@ < 3, 'MERGE (a)-[r:LINKS]->(p) SET «r = {v: 1}¦r.v = v¦p.v = v»', '',
        … {a: n, p: «p¦coalesce(p, n)», v: @, data: row.data}) YIELD value AS done ¤
        CALL apoc.do.when(@ < 3, 'MERGE (q:«Log {id: key})¦Page {id: -key}) ON CREATE» SET q.v = v
        … MERGE (a)-[:LINKS]->(q)', '', {a: n, key: key, v: @}) YIELD value AS done ¤
    """),
}
"""``@`` stands for a read of the called node."""


def cases(chance: random.Random) -> Iterator[Case]:
    while True:
        kind = chance.choice([*_COPIES])
        copy = chance.choice(_COPIES[kind]).replace("¤", "RETURN count(*) AS count")
        text = f"UNWIND $rows AS row {chance.choice(_CALLS)} {_LINKS} {copy}"
        text = chosen(chance, text.replace("@", "«n.v¦n.v¦n['v']¦coalesce(n.v, 0)»"))
        rows = [
            {"at": at, "id": key, "links": [100 + at], "data": {"w": 1}}
            for at, key in enumerate(chance.choice(_KEYS))
        ]
        yield single(text, {"rows": rows}, graph=chance.choice(_GRAPHS), topic=f"a copy by {kind}")
