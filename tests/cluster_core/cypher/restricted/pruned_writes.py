"""Write policies' invariant: a restricted user's statement is refused, or does what it would do for
an administrator on a pruned copy. Hidden data that it has not assigned stays identical.

The model is a dictionary of all elements by their property ``k``, which every policy shows. For
each statement, a second server gets the visible part, and runs the statement as an administrator.
The hidden part is then put back. The rules are evaluated a second time, naively.
"""

import re
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import count
from typing import NamedTuple

from msgspec import structs

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.security.read_policy import ReadPolicy, ReadRule
from cluster_core.common.security.write_policy import ALL_WRITES, WritePolicy, WriteRule
from cluster_core.cypher.errors import StillConnected
from cluster_core.cypher.values import Element, Node
from cluster_core.errors import Forbidden
from cluster_core.graph.model.masking import names_of
from tests.cluster_core.cypher.restricted.pruned_copy import EVERYTHING, allows, client_of
from tests.cluster_core.single_node import single_node

NAMES = {"nodes": "ABC", "edges": "RS"}
KEYS = "xyz"
MODES = ["auto-commit", "serializable", "read-committed"]
CONFIG = ClusterConfig(partition_count=3, limits=LimitConfig(transaction_detach_edges_max=2))
"""A node with three relationships is a hub."""

TARGETS = {
    "nodes": [
        "MATCH (e:<label>)",
        "MATCH (e) WHERE e.k % 3 = $value",
        "MATCH (e {<other>: $value})",
        "MATCH (e:<label>) WHERE e.<other> IS NULL",
        "MATCH (e)-[:<type>]->() WITH DISTINCT e",
    ],
    "edges": [
        "MATCH ()-[e:<type>]->()",
        "MATCH (:<label>)-[e]->()",
        "MATCH ()-[e {x: $value}]->()",
    ],
}
_FOR_BOTH = [
    "",
    "SET e.<key> = $value",
    "SET e.<key> = e.<other> + 1",
    "SET e += {<key>: $value}",
    "REMOVE e.<key>",
    "SET e = {k: e.k, <key>: $value}",
    "SET e = e {.k, .<other>}",
    "SET e = properties(e)",
    "CALL apoc.cypher.doIt('SET e.<key> = 2 RETURN 1', {e: e}) YIELD value",
]
WRITES = {
    "nodes": [
        *_FOR_BOTH,
        *["SET e:<new>", "REMOVE e:<new>"] * 2,
        "CALL apoc.create.setLabels(e, ['<new>']) YIELD node",
        "CREATE (e)-[:<type> {k: $fresh + 2 * e.k}]->(:<new> {k: $fresh + 2 * e.k + 1, x: 1})",
        "MERGE (e)-[r:<type>]->(e) ON CREATE SET r.k = $fresh + e.k",
        "WITH e, k ORDER BY k LIMIT 1 MERGE (n:<new> {y: $value}) ON CREATE SET n.k = $fresh",
        "WITH e, k ORDER BY k LIMIT 1 DELETE e",
        *["WITH e, k ORDER BY k LIMIT 1 DETACH DELETE e"] * 2,
    ],
    "edges": [*_FOR_BOTH, "DELETE e"],
}
"""A write assigns ``<key>``, if it names it, in each element that its statement returns."""


class Item(NamedTuple):
    names: tuple[str, ...]
    properties: dict
    ends: tuple[int, ...] = ()

    @property
    def of(self):
        return "edges" if self.ends else "nodes"


def forbidding(*denials):
    """Return a write policy that grants everything else."""
    return WritePolicy(ALL_WRITES | {WriteRule(True, *denial) for denial in denials})


def naming(label):
    """Return a write policy that also grants the changes of ``label`` by its name."""
    named = {WriteRule(False, action, "nodes", label) for action in ("set_label", "remove_label")}
    return WritePolicy(ALL_WRITES | named)


def writer_of(policy, write_policy=None):
    client = client_of(policy)
    privileges = {"*": frozenset({"access"} if policy else {"access", "read"})}
    client.principal = replace(
        client.principal, privileges=privileges, write_policies={"*": write_policy or forbidding()}
    )
    return client


def _random_policies(random):
    reads, writes = set(EVERYTHING), set(ALL_WRITES)
    for _ in range(random.randint(1, 4)):
        of = random.choice(["nodes", "nodes", "edges"])
        name = random.choice([*NAMES[of], None])
        if name and random.random() < 0.3:
            reads.add(ReadRule(True, "traverse", of, name))
        else:
            reads.add(ReadRule(True, "read", of, name, random.choice(KEYS)))
    for rule in random.sample(sorted(ALL_WRITES), random.choice([0, 0, 2, 5])):
        key = random.choice([*KEYS, None]) if rule.action == "set_property" else None
        if not (is_denial := random.random() < 0.6):
            writes.remove(rule)
        writes.add(rule._replace(is_denial=is_denial, name=random.choice(NAMES[rule.of]), key=key))
    return ReadPolicy(frozenset(reads)), WritePolicy(frozenset(writes))


def _random_graph(random):
    graph = {}
    for k in range(18):
        properties = {"k": k} | {key: random.randrange(3) for key in KEYS if random.random() < 0.8}
        if k < 9:
            labels = random.sample(NAMES["nodes"], random.choice([0, 1, 1, 2, 2]))
            graph[k] = Item(tuple(sorted(labels)), properties)
        else:
            ends = random.randrange(4), random.randrange(9)
            graph[k] = Item((random.choice(NAMES["edges"]),), properties, ends)
    return graph


def _random_statement(random):
    """Return a text, and the keys that it assigns."""
    of, key = random.choice(["nodes", "nodes", "edges"]), random.choice(KEYS)
    write = random.choice(WRITES[of])
    text = f"{random.choice(TARGETS[of])} WITH e, e.k AS k {write} RETURN k"
    text += "" if "DELETE" in write else ", e, properties(e)"
    choices = {"label": "ABC", "new": "ABC", "type": "RS", "other": KEYS, "key": key}
    for name, values in choices.items():
        text = text.replace(f"<{name}>", random.choice(values))
    return text, {key} if "<key>" in write else set()


def _reads(text, key):
    pattern, _, _ = text.partition(" WITH ")
    return f"{{{key}:" in pattern or re.search(rf"e\.{key} (?!=)|[{{ ]\.{key}\b", text) is not None


async def _store(run, graph):
    await run("MATCH (n) DETACH DELETE n")
    for of, text in {
        "nodes": "CREATE (e:$(item[0]))",
        "edges": "MATCH (a {k: item[2][0]}), (b {k: item[2][1]}) CREATE (a)-[e:$(item[0][0])]->(b)",
    }.items():
        items = [list(item) for item in graph.values() if item.of == of]
        await run(f"UNWIND $items AS item {text} SET e = item[1]", {"items": items})


async def _load(run):
    result = await run(
        """MATCH (e) RETURN labels(e) AS names, properties(e) AS map, [] AS ends UNION ALL
        MATCH (a)-[e]->(b) RETURN [type(e)] AS names, properties(e) AS map, [a.k, b.k] AS ends"""
    )
    return {row[1]["k"]: Item(tuple(row[0]), row[1], tuple(row[2])) for row in result.rows}


def _answer(result):
    def plain(value):
        if isinstance(value, Element):
            return names_of(value.record), plain(value.record.properties)
        return sorted(value.items()) if type(value) is dict else value

    rows = sorted(list(map(plain, row)) for row in result.rows)
    return rows, structs.replace(result.effects, properties_set=0)


class Model:
    """The whole graph during one transaction of a restricted user."""

    def __init__(self, graph, policy, write_policy):
        self.graph = self._initial = graph
        self._policy, self._write_policy = policy, write_policy
        self._assigned = set()

    def _is_visible(self, k):
        item = self._initial.get(k)
        return item is None or (
            allows(self._policy, "traverse", item.of, item.names)
            and all(map(self._is_visible, item.ends))
        )

    def _is_readable(self, k, key):
        item, is_own = self.graph[k], k not in self._initial or (k, key) in self._assigned
        return is_own or allows(self._policy, "read", item.of, item.names, key)

    def _part(self, k, *, readable):
        entries = self.graph[k].properties.items()
        return {key: value for key, value in entries if self._is_readable(k, key) == readable}

    def pruned(self):
        return {
            k: item._replace(properties=self._part(k, readable=True))
            for k, item in self.graph.items()
            if self._is_visible(k)
        }

    def _needs(self, after, assigned):
        """Yield the arguments of ``allows`` for each privilege that a change has needed."""
        before = self.pruned()
        for k in before.keys() & self._initial.keys() - after.keys():
            yield "delete", before[k].of, before[k].names
        for k, new in after.items():
            old = before.get(k, new._replace(properties={}))
            if k not in before:
                yield from (("create", new.of, [name]) for name in new.names)
            stored = self._initial[k].names if k in self._initial else ()
            for label in set(old.names) ^ set(new.names):
                if (label in new.names) != (label in stored):
                    yield "set_label" if label in new.names else "remove_label", "nodes", [label]
            for key in (*KEYS, "k"):
                is_blind = (k, key) in assigned and not self._is_readable(k, key)
                if is_blind or old.properties.get(key) != new.properties.get(key):
                    yield "set_property", new.of, new.names, key

    def _reveals(self, k, labels):
        """True if changes of labels that no grant names make a key of a stored node readable."""
        stored, named = {*self._initial[k].names}, {*self._initial[k].names}
        for label in stored ^ {*labels}:
            action = "set_label" if label in labels else "remove_label"
            if WriteRule(False, action, "nodes", label) in self._write_policy.rules:
                named ^= {label}
        return any(
            allows(self._policy, "read", "nodes", labels, key)
            > allows(self._policy, "read", "nodes", named, key)
            for key in KEYS
        )

    def _erases(self, after, assigned, text):
        """True if a hidden key gets a computed null, or a value after it was read."""
        before, head = self.pruned(), text.partition(" RETURN ")[0]
        return "REMOVE" not in head and any(
            key not in after[k].properties or _reads(head, key)
            for k, key in assigned
            if k in self._initial and key not in before[k].properties
            if not allows(self._policy, "read", before[k].of, before[k].names, key)
        )

    def apply(self, after, assigned, text):
        """Take ``after`` as the visible part. Return the errors that must prevent that."""
        is_allowed = all(allows(self._write_policy, *need) for need in self._needs(after, assigned))
        stored = after.keys() & self._initial.keys()
        relabelled = (k for k in stored if {*after[k].names} != {*self.graph[k].names})
        is_allowed &= not any(self._reveals(k, after[k].names) for k in relabelled)
        is_allowed &= not self._erases(after, assigned, text)
        graph = {k: item for k, item in self.graph.items() if not self._is_visible(k)}
        for k, item in after.items():
            hidden = self._part(k, readable=False) if k in self.graph else {}
            kept = {key: value for key, value in hidden.items() if (k, key) not in assigned}
            graph[k] = item._replace(properties=kept | item.properties)
            earlier = self._part(k, readable=True) if k in self.graph else {}
            self._assigned |= {(k, key) for key, _ in item.properties.items() - earlier.items()}
        self.graph = graph
        has_ends = all(end in graph for item in graph.values() for end in item.ends)
        return [Forbidden] * (not is_allowed) + [StillConnected] * (not has_ends)


@asynccontextmanager
async def session(node, mode, client):
    """Yield a function that runs a statement. A transaction commits unless one has failed."""
    if mode == "auto-commit":
        yield lambda *statement: node.execute_cypher(*statement, client=client)
        return
    transaction = node.begin_cypher(
        client=client, isolation=mode, eager_constraints=True, timeout_ms=600_000
    )
    try:
        yield transaction.run
        if transaction.is_open:
            await transaction.commit()
    finally:
        transaction.rollback()


async def _compare_statement(run, reference, model, random, fresh):
    """Return True if the statement has succeeded."""
    text, keys = _random_statement(random)
    parameters = {"value": random.randrange(3), "fresh": fresh}
    print(text, parameters)
    copy = reference.begin_cypher(timeout_ms=600_000)
    await _store(copy.run, model.pruned())
    try:
        expected = await copy.run(text, parameters)
        assigned = {(row[0], key) for row in expected.rows for key in keys}
        errors = model.apply(await _load(copy.run), assigned, text)
    except StillConnected:
        errors = [StillConnected, Forbidden]
    copy.rollback()
    try:
        found = await run(text, parameters)
    except (Forbidden, StillConnected) as error:
        found = type(error)
    if errors or isinstance(found, type):
        assert found in errors, "refusals differ"
        return False
    assert _answer(found) == _answer(expected), "answers differ"
    records = [value.record for row in found.rows for value in row if type(value) is Node]
    assert all(record.version == record.digest for record in records), "versions differ"
    return True


async def compare_writes(node, random, mode, transactions):
    """Return the number of transactions that have changed the graph."""
    changes = 0
    async with single_node(ClusterConfig(partition_count=1)) as reference:
        for number in range(transactions):
            if number % 4 == 0:
                graph, fresh = _random_graph(random), (100 * 4**power for power in count())
                await _store(node.execute_cypher, graph)
            policies = _random_policies(random)
            print(policies[0].rules - {*EVERYTHING}, policies[1].rules ^ ALL_WRITES)
            model = Model(graph, *policies)
            async with session(node, mode, writer_of(*policies)) as run:
                for _ in range(1 if mode == "auto-commit" else random.randint(1, 4)):
                    if not await _compare_statement(run, reference, model, random, next(fresh)):
                        break
                else:
                    changes, graph = changes + (graph != model.graph), model.graph
            assert await _load(node.execute_cypher) == graph, "stored graphs differ"
    return changes
