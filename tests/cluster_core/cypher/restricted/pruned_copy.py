"""Read policies' invariant: a restricted user gets an administrator's answer on a pruned copy.

The rules are evaluated here a second time, naively. Random statements are compared with a
brute-force evaluation of the pruned graph. For the others, an administrator prunes the real graph
in a transaction that is rolled back, so that even ids must agree.
"""

from random import Random
from unittest.mock import patch

from cluster_core.columns.reads import restricted
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.security.principals import Principal
from cluster_core.common.security.read_policy import ReadPolicy, ReadRule
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.values import Element as StoredElement
from cluster_core.cypher.values import Node
from cluster_core.scan.plan import FindNodes
from tests.cluster_core.cypher.brute_force import LABELS, TYPES, VALUES, Element, Graph, Statement
from tests.cluster_core.cypher.test_differential import change, check, create, graph_of
from tests.cluster_core.cypher.town import rows_of

EVERYTHING = [
    ReadRule(False, action, of) for action in ("traverse", "read") for of in ("nodes", "edges")
]
AS_IN_A_LARGE_GRAPH = {"FILTERING_COST_BYTES": 1 << 60, "VERTICES_PER_TEST": 0}
KEYS = [*VALUES, "k", "i", "v"]
SETUP = [
    """UNWIND range(20, 23) AS k
    CREATE (a:A {k: k, i: k, s: 'a'}), (b:A:B {k: k + 10, i: -k, s: 'ab'}), (c {k: k + 20})
    CREATE (a)-[:R {i: 1}]->(b), (b)-[:S {i: 1}]->(c), (a)-[:S {i: 2}]->(c),
      (a)-[:R {i: 3}]->(c)""",
    "CREATE (:A {k: -1}), (:A {k: 99})",  # so that no hidden value is the least or the greatest
    "MATCH (n) SET n.v = [1.0, n.k], n.rank = n.k",
    "CREATE CONSTRAINT FOR (n:A) REQUIRE n.k IS UNIQUE",
    "CREATE INDEX FOR (n:A) ON (n.rank)",
    "CREATE INDEX FOR ()-[r:R]-() ON (r.i)",
    "CALL db.awaitIndexes()",
]
STATEMENTS = """
MATCH (n) RETURN n
MATCH ()-[r]->() RETURN r
MATCH (n) RETURN count(*)
MATCH ()-[r]->() RETURN count(*)
MATCH ()-[r:R]->() RETURN count(*)
MATCH (n) RETURN elementId(n), labels(n), size(keys(n)), n.i, n.m
MATCH (n) RETURN elementId(n), apoc.label.exists(n, 'A'), apoc.any.property(n, 'i')
MATCH (n) RETURN properties(n), n {.*}, [key IN ['i', 's'] | n[key]]
MATCH (n) RETURN vector.similarity.euclidean(n.v, [1.0, 2.0])
MATCH (n:A) WHERE n.i IS NULL RETURN count(*)
MATCH (n:A) WHERE n.i < 0 RETURN count(*)
MATCH (n:A {k: 30}) RETURN count(*)
MATCH (n:A {rank: 31}) RETURN id(n)
MATCH (n:A) WHERE n.s IN ['ab', 'b'] RETURN id(n)
UNWIND range(0, 40) AS k MATCH (n:A {k: k}) RETURN k
MATCH (n:A) WITH n ORDER BY n.rank DESC LIMIT 3 RETURN collect([n.rank])
MATCH (n:A) WITH n ORDER BY n.rank LIMIT 9 RETURN collect([n.rank])
MATCH (n:A) WHERE n.rank > 0 WITH n ORDER BY n.rank DESC LIMIT 3 RETURN collect(n.rank)
MATCH ()-[r:R {i: 1}]->() RETURN id(r)
MATCH ()-[r]->() WITH r SKIP 1 LIMIT 500 RETURN count(r)
UNWIND $cids AS cid MATCH (n) WHERE elementId(n) = cid RETURN cid
UNWIND $cids AS cid MATCH ()-[r]->() WHERE elementId(r) = cid RETURN r
UNWIND $ids AS id MATCH (n) WHERE id(n) = id RETURN n
UNWIND $ids AS id MATCH ()-[r]->() WHERE id(r) = id RETURN id
MATCH (n) RETURN id(n), COUNT { (n)--() }, EXISTS { (n)-[:S]->() }
MATCH (a)-->(b)-->(c) RETURN count(*)
MATCH (a)-[:R]->(b) WITH DISTINCT a, b MATCH (a)-[r]->(b) RETURN type(r)
MATCH (a)-[:R]->(b) WITH DISTINCT a, b MATCH (a)-[r:S]->(b) RETURN r.i
MATCH p = (:A)-[*1..2]->() RETURN nodes(p), relationships(p)
MATCH (a:A), (b) WHERE a <> b MATCH p = shortestPath((a)-[*]->(b)) RETURN id(a), id(b), length(p)
MATCH (a:A) CALL apoc.path.subgraphNodes(a, {}) YIELD node RETURN id(a), id(node)
CALL apoc.cypher.run('MATCH (n)--(m) RETURN n.i AS i, m', {}) YIELD value RETURN value
MATCH (a:A) RETURN id(a), apoc.node.degree(a), apoc.node.relationship.types(a)
MATCH (a:A) RETURN apoc.hashing.fingerprint(a), apoc.node.relationships.exist(a, 'R>|<S')
MATCH (a:A)-[:R]->(b) RETURN id(a), id(b), apoc.nodes.connected(a, b, 'S')
CALL apoc.algo.cover(COLLECT { MATCH (a:A) RETURN id(a) }) YIELD rel RETURN rel
CALL db.labels()
CALL db.relationshipTypes()
CALL db.propertyKeys()
CALL db.schema.nodeTypeProperties() YIELD nodeType, propertyName, mandatory RETURN *
CALL db.schema.relTypeProperties() YIELD relType, propertyName, mandatory RETURN *
CALL apoc.meta.stats() YIELD nodeCount, relCount, labels, relTypes RETURN *
CALL apoc.meta.data() YIELD label, property, count RETURN *
""".strip().splitlines()


def denying(*denials):
    """Return a policy that grants everything else."""
    return ReadPolicy(frozenset([*EVERYTHING, *(ReadRule(True, *denial) for denial in denials)]))


AIMED = [
    denying(("traverse", "nodes", "B")),
    denying(("traverse", "edges", "S"), ("read", "nodes", "B"), ("read", "edges", "R", "i")),
]
"""Policies that hide a part of what ``SETUP`` creates, in every way."""


def random_policy(random):
    rules = {rule for rule in EVERYTHING if random.random() < 0.8}
    for _ in range(random.randint(2, 7)):
        of, action = random.choice(["nodes", "edges"]), random.choice(["traverse", "read", "read"])
        name = random.choice([*(LABELS if of == "nodes" else TYPES) * 3, None])
        key = random.choice([*KEYS, "rank", None, None]) if action == "read" else None
        is_denial = ReadRule(False, action, of) in rules or random.random() < 0.2
        rules.add(ReadRule(is_denial, action, of, name, key))
    return ReadPolicy(frozenset(rules))


def client_of(policy):
    privileges = {"*": frozenset({"access", "show_index", "show_constraint"})}
    principal = Principal(
        "ann", "", (), privileges, is_user=True, uid="ann", policies={"*": policy}
    )
    return ClientInfo("ann", is_admin=False, principal=principal, wants_notifications=True)


def allows(policy, action, of, names, key=None):
    verdicts = {
        rule.is_denial
        for rule in policy.rules
        if (rule.action, rule.of) == (action, of)
        if rule.name in (None, *names) and rule.key in (None, key)
    }
    return verdicts == {False}


def _readable(policy, of, names, properties):
    return {key: properties[key] for key in properties if allows(policy, "read", of, names, key)}


def _pruned(graph, policy, latest):
    """``latest`` has the last labels of each node."""

    def copy(of, element, *ends):
        return Element(
            element.labels, _readable(policy, of, element.labels, element.properties), *ends
        )

    visible = (node for node in graph.nodes if allows(policy, "traverse", "nodes", node.labels))
    nodes = {
        node: Element(
            node.labels, _readable(policy, "nodes", latest[node], copy("nodes", node).properties)
        )
        for node in visible
        if allows(policy, "traverse", "nodes", latest[node])
    }
    edges = [
        copy("edges", edge, nodes[edge.source], nodes[edge.target])
        for edge in graph.edges
        if allows(policy, "traverse", "edges", edge.labels)
        if {edge.source, edge.target} <= nodes.keys()
    ]
    return Graph([*nodes.values()], edges)


async def _prune(transaction, policy):
    """Return the ids of all elements before that, as parameters."""
    parameters = {"cids": [], "ids": []}
    for of, match, names in (
        ("edges", "MATCH ()-[x]->()", "[type(x)]"),
        ("nodes", "MATCH (x)", "labels(x)"),
    ):
        listed = await transaction.run(
            f"{match} RETURN elementId(x), id(x), {names}, properties(x)"
        )
        kept = {}
        for cid, number, labels, properties in listed.rows:
            parameters["cids"].append(cid)
            parameters["ids"].append(number)
            if allows(policy, "traverse", of, labels):
                kept[cid] = _readable(policy, of, labels, properties)
        for clauses in (
            "WHERE $kept[elementId(x)] IS NULL DETACH DELETE x",
            "SET x = $kept[elementId(x)]",
        ):
            await transaction.run(f"{match} {clauses}", {"kept": kept})
    return parameters


def _plain(value):
    """An element stands for its record, which is what Bolt and HTTP render."""
    if isinstance(value, StoredElement):
        names = value.labels if type(value) is Node else value.type
        return [value.record.digest, names, _plain(value.record.properties)]
    if type(value) is dict:
        return [(key, _plain(value[key])) for key in sorted(value)]
    return list(map(_plain, value)) if type(value) is list else value


def _answer(result):
    return sorted(map(repr, _plain(result.rows)))


_LISTED_NAMES = {
    "CALL db.labels()": ("nodes", "MATCH (x) UNWIND labels(x) AS name RETURN DISTINCT name"),
    "CALL db.relationshipTypes()": ("edges", "MATCH ()-[x]->() RETURN DISTINCT type(x)"),
}


async def _expected(transaction, policy, text, parameters):
    """Pruning keeps the indexes, but a hidden name is not listed for its index alone."""
    result = await transaction.run(text, parameters)
    if text not in _LISTED_NAMES:
        return _answer(result)
    of, statement = _LISTED_NAMES[text]
    in_use = (await transaction.run(statement)).rows
    listed = (row for row in result.rows if row in in_use or allows(policy, "traverse", of, row))
    return sorted(map(repr, listed))


async def compare_listed(node, policy):
    transaction = node.begin_cypher(integer_ids=True, timeout_ms=600_000)
    try:
        parameters = await _prune(transaction, policy)
        for text in STATEMENTS:
            expected = await _expected(transaction, policy, text, parameters)
            client = client_of(policy)
            try:
                found = _answer(
                    await node.execute_cypher(text, parameters, integer_ids=True, client=client)
                )
            except CypherError as error:
                found = error
            assert found == expected, f"answers differ: {text} under {policy}"
    finally:
        transaction.rollback()


async def prepare(node, random):
    await create(node, random, sparse=True)
    for statement in SETUP:
        await rows_of(node, statement)
    node.node.default.statements.columns._discard()  # so that all of it is in the next base


async def compare_aimed(node):
    """Compare on the cache's base, and again when new labels have hidden and revealed nodes."""
    await prepare(node, Random(0))
    for policy in AIMED:
        await compare_listed(node, policy)
    await rows_of(node, "MATCH (a {k: 20}), (b {k: 31}) SET a:B REMOVE b:B CREATE (b)-[:R]->(a)")
    await compare_listed(node, AIMED[0])
    with patch.multiple(restricted, **AS_IN_A_LARGE_GRAPH):
        await compare_listed(node, AIMED[0])


async def compare_random(node, random):
    """An administrator runs each statement too, in case a shared structure has been masked."""
    await prepare(node, random)
    history, digests, labels = [], {}, {}
    for _ in range(3):
        policy, now = random_policy(random), await node.execute_cypher("MATCH (n) RETURN count(*)")
        history.append((now.timestamp, await graph_of(node)))
        labels |= (present := await _labels_by_digest(node))
        digests.update(zip(history[-1][1].nodes, present, strict=True))
        latest = {element: labels[digest] for element, digest in digests.items()}
        await compare_listed(node, policy)
        for _ in range(12):
            as_of, graph = random.choice([*history, *[(None, history[-1][1])] * 4])
            seed = random.random()
            statement = Statement(Random(seed), _pruned(graph, policy, latest))
            await check(node, statement, as_of, client=client_of(policy))
            await check(node, Statement(Random(seed), graph), as_of)
        for _ in range(8):
            await change(node, random, True, 1)
            labels |= await _labels_by_digest(node)


async def _labels_by_digest(node):
    """In the order of ``graph_of``."""
    vertices = (await node.execute_query(FindNodes(limit=1_000))).rows
    return {vertex.digest: vertex.labels for vertex in vertices}
