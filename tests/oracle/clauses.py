"""Corpus: the corner cases of each clause, with nulls, wrong types and common mistakes.

In a template, ``;;`` separates the statements of an explicit transaction.
"""

import random
import re
from typing import Final

from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.templates import expansions, lines

__all__ = ["cases"]

_GRAPH: Final = Graph(
    (
        "CREATE (a:A {k: 1, s: 'a'})-[:R {k: 1}]->(b:B {k: 2})-[:S]->(:U {k: 3}), "
        "(:U {k: 4}), (:C {k: 5, l: [1, 2]})",
    ),
    ("CREATE CONSTRAINT u_k FOR (n:U) REQUIRE n.k IS UNIQUE", "CREATE INDEX a FOR (n:A) ON (n.k)"),
)
_VALUES: Final = (None, True, 0, 1, -1, 1.0, "", "A", [], ["A", "B"], [1, None], [1, 2.5], [[1]])
_MAPS: Final = ({}, {"k": 1}, {"k": None}, {"k": {"k": 1}})
"""A statement with ``$v`` runs with each of these values and maps."""

_TEMPLATES: Final = """
    CYPHER «5¦99¦4.4¦5.0¦runtime=«slotted¦pipelined¦x»¦planner=«cost¦dp»¦x=y¦replan=force¦» RETURN 1
    «EXPLAIN¦PROFILE¦EXPLAIN PROFILE¦USE neo4j¦USE absent» «RETURN 1¦CREATE (n)¦RETURN $absent»
    «;¦// c¦RETURN 1;¦RETURN 1; RETURN 2¦RETURN¦FINISH¦MATCH (n)¦WITH 1 AS x¦RETURN *¦RETURN x»
    RETURN «1  +  2¦(1)¦1 /* c */ + 1¦1 // c¦'a' 'b'¦"a\\tb"¦'\\q'¦'\\u00e9'¦1 AS `a``b`¦1 AS ``»
    RETURN «0x1F¦0o17¦017¦1_000¦1e3¦.5¦1.¦1e999¦9223372036854775808¦- -1¦+1¦0X1f¦Inf¦NaN¦1 != 2»
    RETURN «{a: 1, a: 2}¦{'a': 1}¦[1,]¦COUNT( * )¦count(count(*))¦absent(1)¦count()¦{a: 1}.a.b¦1, 1»
    WITH 1 AS «`a b`¦match¦null¦é¦_a¦a$¦count¦end¦not¦distinct¦all» RETURN *
    MATCH (`a b`:A) RETURN «`a b`¦`a b`.k¦(`a b`)¦`a b` {.k}¦`a b`:A¦*, 1 AS a¦`a b` . `k`»
    UNWIND [3, 1, 2] AS x «RETURN x¦WITH x» ORDER BY x «SKIP¦LIMIT¦OFFSET» «1 + 1¦x¦-1¦1.5¦null»
    UNWIND [3, 1, 2] AS x RETURN x ORDER BY x «SKIP¦LIMIT» $v
    UNWIND [3, 1, 2] AS x ORDER BY x «DESCENDING¦ASC» «LIMIT 2¦SKIP 1¦» RETURN collect(x)
    UNWIND $v AS x RETURN x
    FOREACH (x IN $v | CREATE (:C))
    «MATCH¦MERGE¦CREATE» (n:«A {k: $v}¦A $v¦$($v)») RETURN n
    MATCH (n:«$any($v)¦!$($v)») RETURN n
    MATCH (a:A) MATCH (b:B) «MATCH¦MERGE¦CREATE» (a)-[r:«$($v)¦R {k: $v}»]->(b) RETURN r
    MATCH (n:A) «SET n«.k =¦ =¦ +=» $v¦SET n[$v] = 1¦REMOVE n[$v]¦«SET¦REMOVE» n:$($v)» RETURN n
    MATCH (n:A) WHERE «$v¦n.k IN $v¦n.k > $v¦n.k STARTS WITH $v¦n[$v] = 1» RETURN n
    UNWIND [$v, null] AS x «DELETE x¦SET x.k = 1¦SET x:A¦MATCH (x)-->()¦CREATE (x)-[:R]->()» FINISH
    OPTIONAL MATCH (n:A:B) «SET n.k = 1¦SET n = {}¦SET n:A¦REMOVE n.k¦DETACH DELETE n¦MATCH (n)
    …¦«CREATE¦MERGE¦OPTIONAL MATCH» (n)-[:R]->(:C)» RETURN n, n {.k} AS map, [(n)-->(m) | m]
    MATCH (a:A)-[r]->(b) SET «a¦r» «=¦+=» «a¦b¦r¦null¦properties(b)¦{k: 1, s: null}» RETURN a, r
    MATCH (a:A)-[r]->(b) SET «a.k = a.s, a.s = a.k¦a.k = b.k, b.k = a.k¦a.k = 2, a.k = 3¦a:A:A:B
    …¦a.k = 2 SET a.s = a.k¦a.l = null¦r:A¦a.k = b¦(a).k = 2¦a IS B¦a:A&B¦a:A|B¦a.k += 1¦a.k.l = 1
    …¦(CASE WHEN true THEN a END).k = 7¦a.k = null, a.k = 1¦a.l = 1, a.l = null¦endNode(r).k = 0»
    MATCH (n:C) DELETE n «RETURN «n¦n.k¦labels(n)¦keys(n)¦properties(n)¦n:C¦n {.*}¦count(n)¦[n]»
    …¦SET n.k = 1¦SET n:A¦REMOVE n.k¦DELETE n¦CREATE (n)-[:R]->()¦MERGE (m:C) RETURN m»
    MATCH p = (a:A)-[r]->(b) «DELETE¦DETACH DELETE¦NODETACH DELETE» «a¦r¦p¦a, r¦[r]¦a.k¦a:A»
    MATCH p = (a:A)-[r]->(b) DELETE r «RETURN «r¦r.k¦type(r)¦p¦startNode(r)»¦SET r.k = 2¦DELETE a»
    «CREATE¦MERGE¦INSERT» «(a)-[:R]-(b:C)¦(a)-[r]->(b)¦(a)-[:R|S]->(b)¦(a)-[:R*2]->(b)¦(a:A|B)
    …¦(a:A&B)¦(a:A:A)¦(a IS A)¦(a)-[:R]->(a)¦(a)<-[:R]->(b:C)¦(a), (a)¦(a {k: 1, k: 2})¦(a:!A)
    …¦(a {k: 7})-[:R]->(b {k: a.k})¦(a {k: 7}), (b {k: a.k})¦(a WHERE a.k = 1)¦(a {k: null})¦(a)
    …¦(a:U {k: «3¦3.0¦9»})¦(a:U {k: 3, s: 'a'})¦(a:U:A {k: 3})¦(a:U {k: 3})-[:R]->()» RETURN a
    MATCH (a:A) «CREATE¦MERGE» «(a)¦(a:B)-[:R]->()¦p = (a)-[:S]->(a) RETURN p¦(a)-[a:R]->()»
    CREATE (n:C {k: 1}) «DELETE n¦SET n.k = 2¦REMOVE n:C, n.k¦RETURN n LIMIT 0¦MATCH (m:A) RETURN m
    …¦UNWIND [1] AS x RETURN x¦FINISH¦WITH n WHERE false RETURN n¦RETURN 1 / 0¦UNION CREATE (:B)»
    MATCH (n:U) SET n.k = «7¦7 - n.k¦n.k + 10¦null»
    MATCH (n:A) DELETE n;; MATCH ()-[r:R]->() «DELETE r¦RETURN count(r)»
    MATCH (n:U {k: 4}) «DELETE n¦REMOVE n:U¦SET n.k = 5¦SET n:A»;; «CREATE¦MERGE» (:U {k: 4})
    CREATE (:C);; «RETURN 1 / 0¦RETURN x¦CREATE INDEX c FOR (n:C) ON (n.k)¦MATCH (n:C) DELETE n
    …¦CALL () { CREATE (:C) } IN TRANSACTIONS¦SHOW CONSTRAINTS YIELD name»
    CREATE INDEX c FOR (n:C) ON (n.k);; «CREATE (:C)¦MATCH (n:C {k: 5}) RETURN n¦DROP INDEX c»
    UNWIND [1, 2, 0, 4] AS x CALL (x) { CREATE (n:C {k: 4 / x})« RETURN n¦» } IN TRANSACTIONS
    …« OF 1 ROW¦ OF 2 ROWS¦»« ON ERROR «CONTINUE¦BREAK¦FAIL»¦»
    … «RETURN *¦REPORT STATUS AS s RETURN x, s.started, s.committed»
    UNWIND [1, 2] AS x CALL (x) { CREATE (:C {k: x}) } IN TRANSACTIONS OF $v ROWS
    MATCH (a:A) «OPTIONAL ¦»CALL «(a) {¦() {¦(*) {¦{¦{ WITH a» «RETURN a¦RETURN a.k¦RETURN a.k AS k
    …¦SET a.k = 2¦MATCH (a)<--(b) RETURN b¦WITH 1 AS x RETURN a AS b¦MATCH (b:B) RETURN *¦FINISH
    …¦WITH 1 AS a RETURN a AS b¦MATCH (a)<--(b) RETURN a.k + count(b) AS c» } RETURN *
    RETURN 1 AS a, 2 AS b UNION «ALL ¦DISTINCT ¦»«RETURN «2 AS b, 1 AS a¦1 AS a¦1 AS a, 2 AS b
    … UNION ALL RETURN 1 AS a, 2 AS b»¦FINISH»
    MATCH (a:A) RETURN «EXISTS¦COUNT¦COLLECT» { «(a)-->()¦(a)-->(b), (b)-->(c)¦MATCH (a)-->(b)
    …¦RETURN a.k¦RETURN 1, 2¦RETURN 1 AS x UNION RETURN 1 AS x¦CREATE (b) RETURN b¦MATCH (b:B)
    … RETURN *¦MATCH (a)<--(b) RETURN count(b)¦OPTIONAL MATCH (a)<--(b) RETURN b¦MATCH (b) FINISH
    …¦MATCH (:A) UNION MATCH (:B)¦UNWIND [1, 2] AS x WITH x WHERE x > a.k RETURN x» } AS v
    MATCH (a:A) «RETURN¦WITH a WHERE» «(a)-->()¦size((a)-->()) = 1¦exists(a.k)¦(a)-->(b)¦(a)
    …¦NOT (a)<--()¦count(*) > 0¦[p = (a)-->() | p] <> []¦a IS A¦a:A:B|C»« RETURN a¦»
    MATCH (n:U) RETURN «n.k + count(*)¦n.k, n.k + count(*)¦n, n.k + count(*)¦n {.k, c: count(*)}
    …¦n.k % 2, n.k % 2 + count(*)¦DISTINCT n.k¦count(*)¦n.k AS n¦[x IN [1] | count(x)]¦*, count(*)»
    …« ORDER BY «n.k¦n.s¦count(*)¦max(n.k)¦1»¦»
    MATCH «(a)-[r]->()-[r]->()¦(a)-[r]->(), ()-[r]->()¦(a)-[r*]->()-[r*]->()¦(a)-[a]->()¦a = (a)
    …¦(a)<-->()¦(a)-[«:R|:S¦:R:S¦:R&S¦:!R¦:%¦:!%¦:!R*¦*0¦*2..1¦*..0¦*-1¦* {k: 1}¦r* WHERE true»]->()
    …¦(a:«%¦!%¦A&!A¦(A|B)&!B¦A|:B»)¦(a)(b)¦((a)-->(b) WHERE b.k = 2)¦((a)-->())«+¦*¦{0}¦{2,1}¦{,1}»
    …¦((a))+¦(((a)-->())+)+¦(a)-->+()-[*]->()¦(a {k: a.k})¦(a)-->(b {k: a.k + 1})» RETURN a
    MATCH p = (a)-[r]->() MATCH q = (b)-[s]->() WHERE «a < b¦a >= b¦r > s¦p < q¦a < s»
    … RETURN count(*)
    MATCH (:A)-[r*2]->() «WITH r¦WITH reverse(r) AS r¦» MATCH (a)-[r*]-«>¦»(b) RETURN a, b
    MATCH (a:A) MATCH (b:«A¦U») «OPTIONAL ¦»MATCH p = «shortestPath¦allShortestPaths»((a)
    …-[«*¦*0..¦*2..¦*..1¦¦* {k: 1}¦r:R|S*..5»]-(b)) RETURN p
    MATCH (a:A) MATCH (b:U) «RETURN «shortestPath¦allShortestPaths»((a)-[*..3]->(b))
    …¦MATCH p = shortestPath((a)-[*..3]-(b)) WHERE length(p) > «1¦2» RETURN p»
    MATCH p = «ANY¦ANY 2¦ALL¦SHORTEST 0¦SHORTEST 1 PATH¦SHORTEST GROUP¦ALL SHORTEST PATHS»
    … (a:A)«-->+(b)¦--*(b)¦-[*]->(b)¦¦-->(b), (c:C)» RETURN p
    MATCH (a:A)-[r:R]->(b) USING «INDEX «a:A(k)¦SEEK a:A(k)¦a:A(s)¦b:B(k)¦r:R(k)¦x:A(k)»
    …¦«TEXT¦RANGE» INDEX a:A(k)¦SCAN «a:A¦a:B¦r:R»¦JOIN ON «b¦x»»« WHERE a.k = 1¦» RETURN a
    «EXPLAIN ¦PROFILE ¦»«OPTIONAL ¦»MATCH «(n:Absent)¦(n)-[:ABSENT]->()¦(n {absent: 1})¦(n:A|Absent)
    …¦(n) WHERE n«:Absent¦.absent = 1»¦(n:A), (m:B)« WHERE n.k «=¦<» m.k¦»¦(n:A) MATCH (m:B)»
    … RETURN n.k
    MATCH (n:A) «RETURN «n.absent¦n {.absent}¦n['absent']¦{k: 1}.absent¦id(n) = id(n)»
    …¦WHERE n.absent = 1 SET n.k = 2¦WITH n AS m RETURN m.absent»
    CALL «db.labels¦db.labels()¦db.labels(1)¦db.absent()¦DB.LABELS()»« YIELD «*¦label¦absent
    …¦label AS l RETURN l¦label WHERE label < 'B'« RETURN *¦»¦* RETURN label»¦ RETURN 1¦»
    CALL «db.relationshipTypes()¦db.ping()¦db.awaitIndex(«'a'¦'absent'¦1¦»)¦db.awaitIndexes($v)
    …¦db.index.«fulltext.queryNodes(«'a'¦'absent'», 'x')¦vector.queryNodes(«'a'¦'absent'», 1, [1])»»
"""


def cases(chance: random.Random) -> list[Case]:
    found = []
    for text in (text for template in lines(_TEMPLATES) for text in expansions(template)):
        values = [{"v": v} for v in _VALUES + _MAPS] if re.search(r"\$v\b", text) else [None]
        for parameters in values:
            statements = tuple(Statement(part, parameters) for part in text.split(";; "))
            found.append(Case(statements, _GRAPH, "COMMIT" if len(statements) > 1 else None))
    return chance.sample(found, len(found))
