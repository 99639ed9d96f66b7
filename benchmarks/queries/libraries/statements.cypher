// GraphQL: some, by key
MATCH (n:Note) WHERE EXISTS { MATCH (n)-[:CITES]->(i:Item) WHERE i.key = $item }
RETURN n {.key, .text} AS note

// GraphQL: nested some
MATCH (n:Note) WHERE EXISTS {
  MATCH (n)-[:CITES]->(i:Item) WHERE EXISTS { MATCH (i)-[:LINKS]->(j:Item) WHERE j.key = $item }
}
RETURN n {.key} AS note

// GraphQL: none
MATCH (i:Item) WHERE NOT (EXISTS { MATCH (i)<-[:OWNS]-(a:Account) WHERE a.key = $account })
WITH * ORDER BY i.day DESC LIMIT $size
RETURN i {.key} AS item

// GraphQL: all
MATCH (n:Note)
WHERE EXISTS { MATCH (n)-[:CITES]->(i:Item) WHERE i.tenant IN $tenants }
  AND NOT (EXISTS { MATCH (n)-[:CITES]->(i:Item) WHERE NOT (i.tenant IN $tenants) })
RETURN n {.key} AS note

// GraphQL: single
MATCH (n:Note) WHERE single(hit IN [(n)-[:CITES]->(i:Item) WHERE i.key = $item | 1] WHERE true)
RETURN n {.key} AS note

// GraphQL: count filter
MATCH (i:Item)
CALL (i) { MATCH (i)-[:LINKS]->(j:Item) RETURN count(j) > 2 AS linked }
WITH * WHERE i.key = $item AND linked = true
RETURN i {.key} AS item

// GraphQL: nested selection
MATCH (n:Note) WITH * ORDER BY n.key SKIP 10 LIMIT $size
CALL (n) {
  MATCH (n)-[:CITES]->(i:Item) WITH DISTINCT i
  CALL (i) { MATCH (i)<-[:OWNS]-(a:Account) WITH DISTINCT a RETURN collect(a {.key}) AS owners }
  WITH i {.key, owners: owners} AS i ORDER BY i.key LIMIT 3
  RETURN collect(i) AS cited
}
RETURN n {.key, cited: cited} AS note

// GraphQL: connection
CALL () { MATCH (i:Item) WITH DISTINCT i RETURN {latest: max(i.day)} AS days }
MATCH (i:Item) WITH days, collect({item: i}) AS entries, count(i) AS total
CALL (entries) {
  UNWIND entries AS entry WITH entry.item AS i WITH * ORDER BY i.day DESC LIMIT $size
  RETURN collect({item: {key: i.key}}) AS page
}
RETURN {page: page, total: total, days: days} AS connection

// GraphQL: authorized read
MATCH (i:Item) WITH * WHERE i.key = $item
CALL apoc.util.validate(NOT EXISTS { MATCH (i)<-[:OWNS]-(:Account) }, 'refused', [])
RETURN i {.text} AS item

// GraphQL: update and connect
MATCH (n:Note) WITH * WHERE n.key = $note SET n.text = $words
WITH * CALL (n) { MATCH (i:Item) WHERE i.key = $item CREATE (n)-[c:CITES]->(i) SET c.key = $new }
WITH n CALL (n) { MATCH (n)-[:CITES]->(i:Item) WITH DISTINCT i RETURN collect(i {.key}) AS cited }
RETURN n {.text, cited: cited} AS note

// GraphQL: update by a relationship
MATCH (n:Note) WITH * WHERE EXISTS { MATCH (n)-[:CITES]->(i:Item) WHERE i.key = $item }
SET n.flag = $new RETURN n {.key} AS note

// Graphiti: recent episodes
MATCH (n:Note) WHERE n.day <= $day AND n.tenant IN $tenants
RETURN n.key AS key, n.text AS text ORDER BY n.day DESC, n.id DESC LIMIT $size

// Graphiti: facts by text
CALL db.index.fulltext.queryRelationships('link_text', $words, {limit: $size})
YIELD relationship AS hit, score
MATCH (i:Item)-[l:LINKS {key: hit.key}]->(j:Item) WITH l, i, j, score
RETURN startNode(l).key, endNode(l).key, properties(l) ORDER BY score DESC LIMIT $size

// Graphiti: entities by similarity
MATCH (i:Item) WHERE i.tenant IN $tenants
WITH i, vector.similarity.cosine(i.vector, $vector) AS similarity WHERE similarity > 0.6
RETURN i.key, labels(i), properties(i) ORDER BY similarity DESC LIMIT $size

// Graphiti: facts by similarity
MATCH (i:Item)-[l:LINKS]->(j:Item) WHERE l.tenant IN $tenants
WITH DISTINCT l, i, j, vector.similarity.cosine(l.vector, $vector) AS similarity WHERE similarity > 0.6
RETURN startNode(l).key, endNode(l).key, properties(l) ORDER BY similarity DESC LIMIT $size

// Graphiti: facts between entities
MATCH (i:Item)-[l:LINKS]->(j:Item) WHERE i.key IN $items AND j.key IN $hubs
WITH DISTINCT l, i, j, vector.similarity.cosine(l.vector, $vector) AS similarity
RETURN properties(l) ORDER BY similarity DESC LIMIT $size

// Graphiti: facts by key
MATCH (:Item)-[l:LINKS]->(:Item) WHERE l.key IN $links RETURN startNode(l).key, properties(l)

// Graphiti: facts near an unlabelled node
UNWIND [$item, $note] AS key
MATCH walk = ({key: key})-[:LINKS|CITES*1..2]->(:Item)
UNWIND relationships(walk) AS l WITH l, startNode(l) AS i WHERE type(l) = 'LINKS'
RETURN DISTINCT i.key, l.key, l.text

// Graphiti: rank by mentions
UNWIND $items AS key MATCH (:Note)-[:CITES]->(i:Item {key: key}) RETURN i.key, count(*)

// Graphiti: one of several labels
MATCH (x:Item|Note|Account) WHERE x.key IN $items MATCH (x)-[r]-() RETURN collect(r.key)

// Graphiti: save facts
UNWIND $rows AS row MATCH (i:Item {key: row.key}) MATCH (j:Item {key: $other})
MERGE (i)-[l:LINKS {key: $new + row.key}]->(j) SET l.text = row.text
WITH l CALL db.create.setRelationshipVectorProperty(l, 'vector', $vector) RETURN l.key

// Graphiti: delete facts
MATCH ()-[r:LINKS|CITES]->() WHERE r.key IN $links DELETE r

// Graphiti: delete a node
MATCH (x {key: $item}) WHERE x:Item OR x:Note OR x:Account
OPTIONAL MATCH (x)-[r]-() WITH x, collect(r.key) AS removed DETACH DELETE x RETURN removed

// LightRAG: degrees
UNWIND $items AS key MATCH (i:Item {key: key}) RETURN i, COUNT { (i)--() }

// LightRAG: neighbours
UNWIND $items AS key MATCH (i:Item {key: key}) OPTIONAL MATCH (i)-[r]-(j:Item)
RETURN key, j.key, startNode(r).key

// LightRAG: relationships of pairs
UNWIND range(0, 19) AS n MATCH (:Item {key: $hubs[n % 2]})-[l:LINKS]-(:Item {key: $items[n]})
RETURN n, collect(properties(l))

// LightRAG: popular entities
MATCH (i:Item) OPTIONAL MATCH (i)-[r]-() WITH i.key AS key, count(r) AS links
ORDER BY links DESC, key LIMIT 300 RETURN key

// LightRAG: entities by prefix
CALL db.index.fulltext.queryNodes('item_text', 'w123*') YIELD node, score
WITH node.key AS key, score + CASE WHEN toLower(node.text) STARTS WITH 'w123' THEN 10 ELSE 0 END AS rank
RETURN key ORDER BY rank DESC, key LIMIT 50

// LightRAG: view of the whole graph
MATCH (i:Item) OPTIONAL MATCH (i)-[r]-() WITH i, count(r) AS links ORDER BY links DESC, i.key LIMIT 1000
WITH collect({item: i}) AS entries UNWIND entries AS entry WITH entries, collect(entry.item) AS shown
OPTIONAL MATCH (x)-[r]-(y) WHERE x IN shown AND y IN shown
RETURN entries, collect(DISTINCT r)

// LightRAG: view around an entity
MATCH (i:Item) WHERE i.key = $item WITH i
CALL apoc.path.subgraphAll(i, {labelFilter: 'Item', maxLevel: 3, limit: 1000}) YIELD nodes, relationships
UNWIND nodes AS member WITH relationships, collect({item: member}) AS entries
RETURN entries, relationships

// LightRAG: save a relationship
MATCH (i:Item {key: $item}) WITH i MATCH (j:Item {key: $other})
MERGE (i)-[l:LINKS]-(j) SET l += {text: $words} RETURN l, i, j

// LangChain: properties of the schema
CALL apoc.meta.data({sample: 1000}) YIELD label, property, type WHERE type <> 'RELATIONSHIP'
RETURN label, collect([property, type])

// LangChain: indexes of the schema
CALL apoc.schema.nodes() YIELD label, size, valuesSelectivity RETURN label, size * valuesSelectivity

// LangChain: values of the schema
MATCH (n:Note) RETURN min(n.day), max(n.day), count(DISTINCT n.day), size(collect(DISTINCT left(n.text, 50)))

// LangChain: missing embeddings
MATCH (i:Item) WHERE i.vector IS NULL AND any(name IN ['text'] WHERE i[name] IS NOT NULL)
RETURN i.key LIMIT 1000

// LangChain: hybrid search
CALL () {
  CALL db.index.vector.queryNodes('note_vector', $size, $vector) YIELD node, score
  WITH collect({note: node, score: score}) AS hits, max(score) AS best
  UNWIND hits AS hit RETURN hit.note AS n, hit.score / best AS share
  UNION
  CALL db.index.fulltext.queryNodes('note_text', $words, {limit: $size}) YIELD node, score
  WITH collect({note: node, score: score}) AS hits, max(score) AS best
  UNWIND hits AS hit RETURN hit.note AS n, hit.score / best AS share
}
WITH n, max(share) AS share ORDER BY share DESC LIMIT $size RETURN n {.*, vector: null}, share

// LangChain: chat history
MATCH (n:Note) WHERE n.key = $note MATCH chain = (n)<-[:PRECEDES*0..6]-()
WITH chain ORDER BY length(chain) DESC LIMIT 1 UNWIND reverse(nodes(chain)) AS m RETURN m.text

// LangChain: add a document
MERGE (n:Note {key: $new}) SET n.text = $words WITH n UNWIND $rows AS row
MERGE (i:Item {key: row.key}) SET i += row MERGE (n)-[:CITES]->(i) RETURN count(*)

// cartography: load
UNWIND $rows AS row MERGE (i:Item {key: row.key}) SET i.text = row.text, i:Asset
WITH i CALL (i) {
  OPTIONAL MATCH (a:Account {key: $account}) WITH i, a WHERE a IS NOT NULL
  MERGE (i)<-[o:OWNS]-(a) SET o.sync = 1
}

// cartography: clean up nodes
MATCH (i:Item)<-[:OWNS]-(:Account {key: $account}) WHERE i.day % 499 = 498
WITH i LIMIT 10000 DETACH DELETE i

// cartography: clean up an unused label
MATCH (b:Bucket)<-[:OWNS]-(:Account {key: $account}) WHERE b.sync <> 1
WITH b LIMIT 10000 DETACH DELETE b

// cartography: clean up relationships
MATCH (:Item)<-[o:OWNS]-(:Account {key: $account}) WHERE o.sync <> 1 WITH o LIMIT 10000 DELETE o

// cartography: clean up a second hop
MATCH (i:Item)<-[:OWNS]-(:Account {key: $account}) MATCH (i)-[l:LINKS]->(:Item) WHERE l.day % 499 = 0
WITH l LIMIT 10000 DELETE l

// cartography: analysis
MATCH (:Account {key: $account})-[:OWNS]->(i:Item)-[:LINKS*1..2]->(:Item {key: $item})
SET i.exposed = true RETURN count(DISTINCT i)
