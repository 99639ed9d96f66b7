"""Statements at the edges of the rewrite rules, where a plausible rewrite would be wrong."""

from tests.oracle.cases import Statement
from tests.oracle.templates import chosen, lines

_TEMPLATES = lines("""
MATCH (a:User) WHERE «¦NOT »EXISTS { «¦OPTIONAL »MATCH (a)-[:FOLLOWS]-(b:User {id: 0})
… RETURN «b¦count(*) AS b¦DISTINCT b SKIP 1¦b SKIP 1¦b LIMIT 0» } RETURN a.id
MATCH (a:User) WHERE COUNT { MATCH (a)-->(b:User {id: 0}) RETURN b UNION «¦ALL »
…MATCH «(a)-->¦(a)<--¦»(b:«User¦Team» {id: 2}) RETURN b } «>¦=¦<>¦<=» «0¦1¦2» RETURN a.id
MATCH (a:User)-[r:FOLLOWS]-(b) WHERE EXISTS { (a)-[«r¦s»:FOLLOWS]-(c:User {id: «0¦4»})
…«¦--(b)¦ WHERE c <> b¦ WHERE c.rank < r.rank¦, (b)--(:Team {id: 2})» } RETURN a.id, r.id
MATCH (p:Post) OPTIONAL MATCH (p)<--(a {rank: 1}) WITH * WHERE «¦NOT »
…«EXISTS { (a)-[*0..1]->(:User {id: 1}) }¦(a)-->(:Team {id: 3})¦size([(a)-->(t:Team) | t]) «= 0¦> 0»
…¦isEmpty([(a)-->(t:Team) | t])¦a:User¦a:!Post¦a.id IN []¦a.id IS :: INTEGER¦[a.id, 1] = [1, 2]»
… RETURN p.id
UNWIND [1, 1.0, null, 'a', 2, [1]] AS k «¦OPTIONAL »MATCH (a:User) WHERE «¦NOT »
…EXISTS { (a)«-->(:User {id: k})¦-[:FOLLOWS {id: k}]-()¦-->(:Post {mixed: k})» } RETURN k, count(a)
MATCH (a:User) WHERE a.score <> 0 WITH a WHERE «¦NOT »
…EXISTS { (a)--(b:User {id: 0}) WHERE 6 / a.score > b.rank } RETURN a.id
MATCH (a:«Absent¦User {id: 39}») WHERE «¦NOT »EXISTS { (a)-->(b:User)
… WHERE «b.id = 1 / 0¦6 / b.score = 1¦b.id = 0 AND 1 / b.score = 1» } RETURN count(*)
MATCH (a:User) WHERE EXISTS { (a)-->(:Team {id: 2}) } «OR¦AND¦XOR»
… «EXISTS { (a)-->(:User {id: 0}) }¦EXISTS { (:Team {id: 1}) }¦a.score = 1» RETURN a.id
MATCH (t:Team)<--(a:User) OPTIONAL MATCH (a)-[r:FOLLOWS]->(b) OPTIONAL MATCH («a¦b¦t»)-->(c:Post)
… RETURN «t.id, ¦a.score, ¦b.rank, ¦»count(DISTINCT «b¦r¦b IS NULL¦[b.id]¦a»),
… «max¦min¦count»(«coalesce(c.id, -1)¦c.id + a.id¦1¦COUNT { (c)--() }»)
MATCH (t:Team) CALL (t) { MATCH (t)<--(a:User) OPTIONAL MATCH (a)--(b:User)
… OPTIONAL MATCH («a¦t»)--(c) RETURN count(DISTINCT b) AS n, «max(c.id + t.id)¦min(a.id)» AS m }
… RETURN t.id, n, m
MATCH (a:User {id: «1¦4¦9»})-[r:FOLLOWS]-(b)-[s:FOLLOWS]-(c)«¦ MATCH (c)»-[«:FOLLOWS¦:WROTE¦»]-(d)
…«¦ WHERE r.rank < d.rank¦ WHERE NOT (b)--(d)¦ WITH d ORDER BY d.id SKIP 3 LIMIT 9»
… RETURN «DISTINCT d.id¦count(DISTINCT d)¦count(DISTINCT d), count(*)¦max(d.id)»
MATCH (t:Team) RETURN t.id, COUNT { MATCH (t)<--(a) MATCH (a)-->(b) MATCH (b)-->(c)
… «¦WHERE c.rank = t.rank »RETURN DISTINCT «c¦c.rank¦a» }
MATCH (a:User {rank: 1}) WITH a.id AS x, a.score AS y WITH «¦DISTINCT »y AS x, x AS y
… «¦ORDER BY y LIMIT 3 »WHERE x «= 1¦IS NULL¦< y» RETURN x, y
MATCH (a:Team) «¦OPTIONAL »CALL (a) { MATCH (a)<--(b:User) RETURN
… «b.id AS n¦count(*) AS n¦b.id AS n ORDER BY n LIMIT 1¦b.id AS n UNION RETURN 0 AS n» }
… WITH * WHERE n «= 0¦> a.id¦IS NULL» RETURN a.id, n
MATCH «p = allShortestPaths((a:User {id: 1})-[:FOLLOWS*]-(b:User {rank: 3}))
…¦p = «ALL SHORTEST¦SHORTEST 2 GROUPS» (a:User {id: 1})-[:FOLLOWS]->{1,4}(b:User {rank: 3})»
… «¦WITH * »WHERE «all(r IN relationships(p) WHERE r.rank > 0)¦none(n IN nodes(p) WHERE n.id = 0)
…¦b.id > a.id + 5» RETURN b.id, length(p)
MATCH p = «ANY SHORTEST¦SHORTEST 3¦ALL SHORTEST» (a:User {«id¦rank»: 0})-[:FOLLOWS]-«>¦»
…{«0¦1¦2»,3}(b:User«¦ {id: 0}¦ {id: 4}») RETURN a.id, b.id, length(p)
UNWIND [1, 1, 39, 2] AS k MATCH (a:User {id: k}) «¦OPTIONAL »
…MATCH p = shortestPath((a)-[*«0¦1»..3]-«>¦»(b:«Team¦Post»)) WHERE b.rank «=¦>» k
… RETURN k, b.id, length(p)
UNWIND [0, 0.0, 36, null, 2] AS k MATCH (a)-[r:FOLLOWS«¦|WROTE»]-«>¦»(b)
… WHERE «r.id = k¦r.id IN [k, k, 1]¦r.id = k OR r.score = k¦r.id + 1 = k¦r.id = k OR a.id = k»
… RETURN k, count(*), sum(a.id)
MATCH (a:User {id: 1}) «SET a.id = 77¦REMOVE a:User¦SET a:Team, a.id = 77¦DETACH DELETE a
…¦CREATE (a)-[:FOLLOWS {id: 1}]->(:User {id: 77})¦MATCH (a)-[r]-() «DELETE r¦SET r.id = 77»»
… WITH count(*) AS n UNWIND [1, 77] AS k MATCH «(b:User|Team {id: k})¦(b)-[:FOLLOWS {id: k}]-()
…¦(b:User) WHERE EXISTS { (b)--(:User {id: k}) }¦(b:User) WHERE b.id + 1 = k + 1
…¦(b)-[*..2]->(:User {id: k})¦ANY SHORTEST (:User {id: k})--{1,3}(b:Post)»
… RETURN k, count(*), sum(b.id)
UNWIND [1, 2, 3] AS k CALL (k) { «MATCH (a:User) WHERE a.id + 0 = 49 + k
…¦CALL () { MATCH (a:User) RETURN a }¦MATCH (a:User) WHERE «¦NOT »EXISTS { (a)-->(:Team {id: 0}) }»
… WITH count(a) AS n MATCH (t:Team {id: 0}) CREATE (:User {id: 50 + k})-[:MEMBER_OF]->(t) RETURN n }
… RETURN k, n
UNWIND [3, 1, 2, 1] AS k MATCH (a:User) WHERE «a.id + 1 = k¦a.id = k OR a.name = 'N7'
…¦EXISTS { (a)-->(:Team {id: k + 1}) }» «¦OPTIONAL MATCH (a)-->(b) MATCH (b)--() »
…RETURN collect(«¦DISTINCT »k), count(DISTINCT a)
UNWIND [3, 0, null, 'a', 3] AS k «¦OPTIONAL »MATCH p = (a:User)-[r:FOLLOWS«¦¦*1..2»]-«>¦»(b:User)
… WHERE «a.id = k OR b.id = k¦k IN [a.id, b.id]¦a.id = k XOR b.id = k
…¦any(n IN [a, b] WHERE n.id = k)¦(a.id = k AND b.rank > 2) OR b.name = 'N0'»
… RETURN «collect(k)¦count(DISTINCT b)¦k, min(length(p))¦k, a.id, b.id¦k, count(*)»
MATCH (a:User) OPTIONAL MATCH (a)-->(b:«User {id: 0}¦Team») WITH «a.rank¦a.id¦1» AS key,
… «count(b)¦sum(b.score)¦min(b.rank)¦size(collect(b))» AS n, «count(*)¦max(b.id)¦sum(a.id)» AS m
… WHERE n «>¦<>¦=¦<» «0¦1» RETURN key, n, m
MATCH (a:User) «¦OPTIONAL »CALL (a) { «¦OPTIONAL »MATCH (a)-->(b:User {id: 0})
… RETURN «count(*)¦count(b) + 1¦max(b.rank)¦coalesce(max(b.rank), 1)» AS n«¦ LIMIT 0» }
… WITH * «¦ORDER BY a.id LIMIT 9 »WHERE n «> 0¦= 1¦= 0¦IS NULL» RETURN a.id, n
MATCH (a:User) OPTIONAL MATCH (a)-->(t:Team) WITH «¦DISTINCT »a.id AS id,
… «t {.id, rank: 1}¦t {.*, id: a.id}¦{id: a.id, id: t.id, rank: a.rank}¦properties(t)» AS m
… WHERE m.«id¦rank¦absent» «= 1¦= 2¦IS NULL» RETURN id, m.id
""")


def corners(chance):
    """Return a random statement of each template. None of them fails."""
    return [Statement(chosen(chance, template)) for template in _TEMPLATES]
