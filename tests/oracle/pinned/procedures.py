"""Corpus: migrations with each procedure that writes, which go on to read what it has changed."""

import random
import re
from collections.abc import Iterator
from itertools import cycle
from typing import Final

from tests.oracle.cases import Case, Graph, Statement, single
from tests.oracle.regressions.contexts import APOC_CONTEXTS, placed
from tests.oracle.templates import chosen, expansions, lines

__all__ = ["cases", "whole_graph_cases"]

_CHAIN: Final = (
    "UNWIND range(1, 6) AS id CREATE (s:Step {id: id, state: 'new', n: 0, list: [1, 2, 3]}) "
    "WITH collect(s) AS steps UNWIND range(1, 5) AS at WITH at, steps[at - 1] AS a, steps[at] AS b "
    "CREATE (a)-[:NEXT {state: 'new', at: at}]->(b)",
)
_GRAPHS: Final = (Graph(_CHAIN), Graph(_CHAIN, ("CREATE INDEX step_id FOR (n:Step) ON (n.id)",)))
_WITH_GAP: Final = Graph((*_CHAIN, "MATCH (:Step {id: 2})-[r]->() DELETE r"))
"""Step 2 has no row here. That shows that Neo4j's ``UNWIND`` reads one row ahead."""
_ROWS: Final = lines("""
    UNWIND «[1, 2, 3, 4]¦[4, 3, 2, 1]¦[1, 3, 5, 2]» AS id MATCH (x:Step {id: id})-[r:NEXT]->(y)
    MATCH (x:Step)-[r:NEXT]->(y) WITH * ORDER BY x.id«¦ DESC»
""")
_REPEATING: Final = "UNWIND [2, 1, 2, 3, 1] AS id MATCH (x:Step {id: id})-[r:NEXT]->(y)"
_DONE: Final = "{id: x.id + 10, state: 'done'}"
_CALLS: Final = lines(f"""
    apoc.atomic.«add¦subtract»(x, 'n', 1) YIELD newValue
    apoc.atomic.concat(x, 'state', '!') YIELD newValue
    apoc.atomic.«insert(x, 'list', 0, 9)¦remove(x, 'list', 0)» YIELD newValue
    apoc.atomic.update(x, 'n', 'n.n + 2') YIELD newValue
    apoc.create.«addLabels(x, ['Done'])¦setLabels(x, ['Step', 'Done'])» YIELD node
    apoc.create.removeLabels(x, ['Step']) YIELD node
    apoc.create.«node(['Done'], {_DONE})¦nodes(['Done'], [{_DONE}])» YIELD node
    apoc.create.relationship(x, 'BACK', {{state: 'done'}}, y) YIELD rel
    apoc.create.«setProperty(x, 'state', 'done')¦setProperties(x, ['state'], ['done'])» YIELD node
    apoc.create.removeProperties(x, ['state']) YIELD node
    apoc.create.setRelPropert«y(r, 'state', 'done')¦ies(r, ['state'], ['done'])» YIELD rel
    apoc.create.removeRelProperties(r, ['state']) YIELD rel
    apoc.cypher.«doIt¦runWrite»('SET x:Done, x.state = "done" RETURN x', {{x: x}}) YIELD value
    apoc.cypher.runMany('MATCH (s:Step {{id: $id}}) SET s:Done RETURN 1 AS one;', {{id: x.id}},
    … {{statistics: false}}) YIELD result
    apoc.do.when(x.id <> 3, 'SET x:Done, x.n = 1 RETURN x', 'RETURN x', {{x: x}}) YIELD value
    apoc.do.case([x.id < 3, 'SET x.state = "done" RETURN x'], 'RETURN x', {{x: x}}) YIELD value
    apoc.lock.«all([x], [r])¦nodes([x])¦rels([r])»
    apoc.merge.node«¦.eager¦WithStats¦WithStats.eager»(['Step'], {{id: x.id}}, {{}},
    … {{state: 'done'}}) YIELD node
    apoc.merge.relationship«¦.eager¦WithStats¦WithStats.eager»(x, 'BACK', {{}}, {{state: 'new'}}, y,
    … {{state: 'done'}}) YIELD rel
    apoc.nodes.link([y, x], 'BACK')
    apoc.refactor.«cloneNodes([x], false, ['id'])¦cloneSubgraph([x, y], [r],
    … {{skipProperties: ['id']}})» YIELD output
    apoc.ttl.expire(x, 4102444800, 's')
    db.create.«setNodeVectorProperty(x¦setRelationshipVectorProperty(r», 'list', [1.0, 0.5])
    db.create.setVectorProperty(x, 'list', [1.0, 0.5]) YIELD node
""")
_REPLACING: Final = lines("""
    apoc.refactor.«from(r, y)¦to(r, x)¦invert(r)¦setType(r, 'BACK')» YIELD output
""")
"""They delete ``r``, so no row may repeat or read it."""
_USES: Final = lines("""
    «CREATE (:Log {id: x.id + 20, own: x.state, next: y.state, n: x.n + y.n})
    …¦CREATE (:Log {id: x.id + 20, labels: size(labels(y)), list: size(y.list)})»
    SET «x.next = y.state¦y.previous = x.state¦x.sum = x.n + y.n¦x.labels = size(labels(y))»
    WITH * WHERE «y.state = 'new'¦NOT y:Done¦y.n = 0» «SET x:First¦CREATE (x)-[:BEFORE]->(y)»
    «¦OPTIONAL »MATCH (y)-[q]-(o) «CREATE (:Log {id: x.id + 20, to: o.id, state: q.state})
    …¦WITH x, count(q) AS count SET x.degree = count»
    MATCH (o«:Done¦:Step {state: 'done'}») «MERGE (x)-[:SEES]->(o)
    …¦WITH x, count(o) AS count SET x.seen = count»
    UNWIND [1, 2] AS ahead MATCH (o«:Done¦:Step {state: 'done'}») WHERE o.id % 10 = x.id + ahead
    … «MERGE¦CREATE» (x)-[:SEES]->(o)
    SET x.seen = COUNT { («:Done¦:Step {state: 'done'}») }
""")
_RETURNED: Final = (
    "RETURN x.id, «y.state, y.n¦size(labels(y)), size(y.list)¦x.state, x.n¦y¦COUNT { (y)--() }»"
)

_ITERATED: Final = "YIELD total RETURN total"
_WHOLE: Final = lines(f"""
    CALL apoc.refactor.rename.«label('Step', 'Stage')¦type('NEXT', 'THEN')» {_ITERATED}
    CALL apoc.refactor.rename.«nodeProperty¦typeProperty»('state', 'status') {_ITERATED}
    MATCH (s:Step) WITH s ORDER BY s.id WITH s.id / 2 AS pair, collect(s) AS steps
    … CALL apoc.refactor.mergeNodes(steps, {{properties: «'discard'¦'overwrite'»}}) YIELD node
    … «RETURN node.id¦SET node.degree = COUNT {{ (node)--() }}»
    MATCH p = (:Step {{id: 2}})-[*2]->()
    … CALL apoc.refactor.cloneSubgraphFromPaths([p]) YIELD output SET output.id = output.id + 10
    CALL apoc.periodic.commit('MATCH (s:Step {{state: "new"}}) WITH s LIMIT $limit
    … SET s.state = "done" RETURN count(*)', {{limit: «2¦4»}}) YIELD updates RETURN updates
    CALL apoc.periodic.iterate('MATCH (s:Step) RETURN s ORDER BY s.id«¦ DESC»',
    … 'MATCH (s)-->(t) SET t.n = s.n + 1', {{batchSize: «1¦2¦9»}}) {_ITERATED}
    MATCH (s:Step) CALL apoc.ttl.expireIn(s, 1, 'd') SET s.ttl = s.ttl > timestamp()
    CALL db.create«Label¦Property¦RelationshipType»('Unused')
    CALL apoc.schema.assert({{Step: ['state']}}, {{Step: ['id']}}) YIELD key, unique
    … RETURN key, unique
    CALL db.index.vector.createNodeIndex('lists', 'Step', 'list', 3, 'cosine')
""")
_EXPIRY: Final = (
    "CREATE INDEX due FOR (n:Step) ON (n.due)",
    "CALL kotoba.expiry.set('due', duration('PT1H'))",
    "CALL kotoba.expiry.remove('due')",
)
_PROJECT: Final = (
    "CALL gds.graph.project('g', 'Step', {NEXT: {orientation: 'UNDIRECTED', properties: 'at'}}, "
    "{nodeProperties: 'n'}) YIELD nodeCount"
)
_LINKED: Final = "writeRelationshipType: 'FOUND'"
_ALGORITHMS: Final = lines(f"""
    «betweenness¦closeness¦degree¦eigenvector¦kcore¦labelPropagation¦leiden¦louvain¦pageRank¦scc
    …¦localClusteringCoefficient¦triangleCount¦wcc».write('g', {{writeProperty: 'score'}})
    fastRP.write('g', {{writeProperty: 'score', embeddingDimension: 4}})
    nodeSimilarity.«write¦filtered.write»('g', {{{_LINKED}, writeProperty: 'score'}})
    knn.«write¦filtered.write»('g', {{{_LINKED}, writeProperty: 'score', nodeProperties: 'n'}})
    scaleProperties.write('g', {{writeProperty: 'score', nodeProperties: 'n', scaler: 'MinMax'}})
    «allShortestPaths.dijkstra.write('g', {{¦shortestPath.dijkstra.write('g', {{targetNode: b, »
    …sourceNode: a, {_LINKED}}})
    graph.«nodeLabel.write('g', 'Found', {{nodeFilter: '*'}})
    …¦nodeProperties.write('g', {{n: 'score'}})¦relationship.write('g', 'NEXT', 'at')
    …¦relationshipProperties.write('g', 'NEXT', ['at'])»
""")
_SCORES: Final = "MATCH (s:Step) OPTIONAL MATCH (s)-[r:FOUND]->() SET s.score = s.score IS NOT NULL"
"""Scores are rounded in an order that depends on CIDs, and communities are named by them."""


def cases(chance: random.Random) -> Iterator[Case]:
    """Yield the procedures that are called for each row, in turn."""
    replacing = [call for template in _REPLACING for call in expansions(template)]
    for call in cycle(
        [*(call for template in _CALLS for call in expansions(template)), *replacing]
    ):
        rows = chosen(chance, chance.choice(_ROWS if call in replacing else [*_ROWS, _REPEATING]))
        is_nested = chance.random() < 0.2
        use = chance.choice(_USES if is_nested else [*_USES, _RETURNED, _RETURNED])
        writes, topic = f"CALL {call} {chosen(chance, use)}", _name_in(f"CALL {call}")
        text = f"{rows} {writes}"
        if is_nested:
            context = chance.choice(APOC_CONTEXTS)
            text = placed(chance, context, rows, "xry", writes, {})
            topic += f", in {context}"
        case = single(text, graph=chance.choice(_GRAPHS), topic=topic)
        # Neo4j gives each statement of runMany a transaction, which would wait for its caller.
        if "runMany" not in call or use.startswith(("«CREATE (:Log", "RETURN")):
            yield case
            if "AS ahead" in use:
                yield case._replace(graph=_WITH_GAP)


def whole_graph_cases() -> Iterator[Case]:
    """Yield the procedures that are called once. Neo4j lacks those of GDS and of expiry."""
    graph = _GRAPHS[0]
    for text in (text for template in _WHOLE for text in expansions(template)):
        yield single(text, graph=graph, topic=_name_in(text))
    yield Case(tuple(map(Statement, _EXPIRY)), graph, topic="kotoba.expiry")
    for call in (call for template in _ALGORITHMS for call in expansions(template)):
        ends = "MATCH (a:Step {id: 1}), (b:Step {id: 4}) " * ("sourceNode" in call)
        write = f"{ends}CALL gds.{call} YIELD writeMillis RETURN writeMillis >= 0 AS done"
        texts = _PROJECT, write, _SCORES, "CALL gds.graph.drop('g') YIELD graphName"
        yield Case(tuple(map(Statement, texts)), graph, topic=_name_in(write))


def _name_in(text: str) -> str:
    return re.search(r"CALL ([\w.]+)", text)[1]
