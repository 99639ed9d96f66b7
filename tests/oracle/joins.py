"""Corpus: random reads and writes on a graph that is large enough for the cache and hash joins.

Only the first clause of a statement scans. Each later one starts at a known node or joins by value,
which keeps the number of rows near that of the nodes. A join on a property uses the cache's value
index, and one on an expression a hash table. Writes are followed by a read, and then rolled back.
"""

import random
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Graph
from tests.oracle.grammar import RULES
from tests.oracle.queries import SCHEMA, Writer
from tests.oracle.templates import lines

__all__ = ["cases"]

_CASES_PER_GRAPH: Final = 200
_CREATION: Final = """
UNWIND range(0, 299) AS i WITH i, (i * i + %d * i) %% 307 AS k
CREATE (n:$([['Person'], ['Person'], ['Person'], ['Person', 'Admin'], ['Firm'], []][k %% 6]) {
  id: i, age: CASE WHEN k %% 11 > 0 THEN k %% 100 END, score: [0.5, 2.0, 7.25, null][k %% 4],
  name: ['Al', 'Bo', 'Zoë', 'bob ', null][i %% 5] + CASE WHEN i < 20 THEN '' ELSE k %% 47 END,
  city: ['Oslo', 'Rome', null][k %% 3], active: [true, false, null][i %% 3],
  born: CASE WHEN k %% 7 > 1 THEN date('1990-01-31') + duration({days: k * 3}) END,
  tags: [['red', 'o'], [], null, ['Al']][k / 4 %% 4]
})
WITH n ORDER BY n.id WITH collect(n) AS nodes
UNWIND range(0, 449) AS i
WITH i, nodes[i * 7 %% 285] AS a,
  nodes[CASE i %% 30 WHEN 0 THEN 2 ELSE (i * i * i + %d) %% 293 END] AS b
CREATE (a)-[:$(['KNOWS', 'KNOWS', 'LIKES', 'WORKS_AT'][i %% 4]) {
  id: i, weight: [1, 2, 3, null, 2][i %% 5]
}]->(b)
"""
"""Values repeat a few times each, some are missing, and node 2 is a hub."""

_SCANS: Final = """
    MATCH (?n#label);#where
    MATCH «?p = ¦¦»(?n#label)«-[?r#type]->¦<-[?r#type]-¦#hop»(?m#label);#where
    MATCH (?n#label), (?m#label) WHERE «?n.age = ?m.«age¦id»¦?n.name = ?m.name¦?n.id = ?m.id + 1
    …¦?n.born = ?m.born AND ?n.city = ?m.city¦toFloat(?n.id) = ?m.age¦?n.id IN [?m.age, ?m.id]»
    …;«¦ AND #bool»
    MATCH (?n#label), (?m#label) WHERE «?n.age + 1 = ?m.id - 1¦toLower(?n.name) = toLower(?m.name)
    …¦?n.id * 2.0 = ?m.age / 2¦[?n.id / 6, ?n.id % 2] = [?m.id / 6, ?m.id % 3]»;«¦ AND #bool»
    MATCH (?n#label)-[?r#type]->(), (?m#label) WHERE ?r.id = ?m.«id¦age»;«¦ AND #bool»
    UNWIND range(0, 150) AS ?i #optional MATCH (?n:Person {«id¦age»: ?i});#where
"""
_JOINS: Final = """
    #optional MATCH (?n#label) WHERE ?n.«id¦age» = #value;«¦ AND #bool»
    #optional MATCH (?n#label) WHERE «?n.id - 1¦?n.age * 2¦toFloat(?n.id)» = #value;«¦ AND #bool»
    #optional MATCH (?n#label {name: «@str¦@node.name»});#where
    #optional MATCH (?n#label) WHERE ?n.id IN [#value, #value]«¦ OR ?n.age = @node.id»
    #optional MATCH (?n)-[?r#type {id: #value}]-«>¦»(?m#label)
    #optional MATCH (@node)«-[?r#type]->¦<-[?r#type]-¦-[?r#type]-¦#hop»(?n#label);#where
    #optional MATCH «?p = ¦»(@node)-[#type]->(?n#label)«-[#type]->(?m)¦#hop(@node)»;#where
    #optional MATCH «?p = ¦»(@node)-[?q#type]->{«1,2¦0,2¦2»}(?n#label);#where
    MATCH ?p = ALL SHORTEST (@node)-[#type]->{1,3}(?n#label);#where
    WITH * WHERE «NOT ¦»EXISTS { (#label {«id¦age»: #value}) }
    WITH *, COUNT { («:Person¦:Firm» {age: #value}) } AS ?i;#where
    UNWIND «#ints AS ?i¦@node.tags AS ?s¦#nodes AS ?n¦#rels AS ?r»
"""
_VALUES: Final = "«@int¦@node.age¦@node.id¦@rel.id¦(@node.id + 1)¦size(@str)¦$id»"
"""Without an index, Neo4j evaluates the key of a join for each pair, so it must be cheap."""
_RULES: Final = RULES | {"scan": lines(_SCANS), "read": lines(_JOINS), "value": [_VALUES]}


def cases(chance: random.Random) -> Iterator[Case]:
    while True:
        creation = _CREATION % (chance.randrange(300), chance.randrange(300))
        graph = Graph((creation,), chance.choice(((), SCHEMA)))
        for _ in range(_CASES_PER_GRAPH):
            read = _JoinWriter(chance, _RULES).read()
            if chance.random() < 0.8:
                yield Case((read,), graph)
            else:
                yield Case((_JoinWriter(chance, _RULES).write(), read), graph, "ROLLBACK")


class _JoinWriter(Writer):
    def _phrase(self, rule: str, scope: dict[str, str], depth: int = 4) -> str:
        return super()._phrase("scan" if rule == "read" and not scope else rule, scope, depth)
