"""Corpus: schedules of two or three clients that scan, seek, merge, lock and stay idle.

Each client runs one transaction, one auto-commit statement or one JSON batch. The clients share a
few users, among enough others to make a scan large.
"""

import random
from collections.abc import Iterator
from itertools import count
from typing import Final

from tests.oracle.cases import Graph
from tests.oracle.schedules import COMMIT, ROLLBACK, Batch, Begin, Idle, Schedule, Step
from tests.oracle.templates import chosen, lines

__all__ = ["SERVER_OPTIONS", "schedules"]

_SLOTS: Final = 40
SERVER_OPTIONS: Final = {"inflight_requests_max": _SLOTS}
"""One batch can take all slots, as four of the largest do by default."""
_USERS: Final = 250
_SHARED: Final = 3
_IDLE_S: Final = 6
"""Long enough for an idle holder's reservation to lapse."""
_IDLE_EVERY: Final = 25
_BATCH_EVERY: Final = 4
_WORK_S: Final = 0.9
"""Longer than a small transaction's reservation of all that it has scanned."""
_WORK_EVERY: Final = 5
_GRAPH: Final = Graph(
    (f"UNWIND range(0, {_USERS - 1}) AS i CREATE (:User {{id: i, name: 'u' + i, n: 0}})",),
    ("CREATE CONSTRAINT user_id FOR (u:User) REQUIRE u.id IS UNIQUE",),
)
_CHANGE: Final = "«SET u.n = u.n + 1«¦ RETURN u.n»¦SET u.n = «0¦§»¦SET u.seen = §¦SET u:Seen»"
_STATEMENTS: Final = {
    "scan": lines(f"""
        MATCH (u:User) WHERE toLower(u.name) = 'u@' {_CHANGE}
        MATCH (u:User) WHERE toLower(u.name) = 'u@' {_CHANGE}
        MATCH (u) WHERE u.name = 'u@' {_CHANGE}
        MATCH (u:User) «WHERE u.n > 0 RETURN u.id¦RETURN count(*)¦RETURN sum(u.n)»
    """),
    "key": lines(f"""
        MATCH (u:User {{id: @}}) {_CHANGE}
        MATCH (u:User {{id: @}}) «RETURN u.n¦RETURN u.n¦RETURN u¦DETACH DELETE u»
        MATCH (u:User {{id: @}}) CREATE (u)-[:WROTE]->(:Post {{by: §}})
    """),
    "miss": lines("""
        «MATCH (n) WHERE id(n) = 123456789¦MATCH (n:User {id: -1})¦MATCH (n:Tag)» RETURN count(n)
        OPTIONAL MATCH (n) WHERE id(n) = 123456789 CREATE (:Audit {by: §})
    """),
    "insert": ["CREATE (:«User {name: 'new', n: 0}¦User {id: 100@, n: 0}¦Audit {by: §}»)"],
    "MERGE": lines("""
        MERGE (u:User {id: «@¦100@»}) ON CREATE SET u.n = 0 ON MATCH SET u.n = u.n + 1«¦ RETURN u.n»
        MERGE (u:User {id: @}) SET u.name = 'u@' RETURN u«¦.name»
        MERGE (t:Tag {name: 't@'})«¦ SET t.by = §»
        MATCH (u:User {id: @}), (v:User {id: 9}) MERGE (u)-[:FOLLOWS]->(v)
    """),
    "lock": ["MATCH (u:User {id: @}) SET u._lock = true REMOVE u._lock«¦ RETURN u.n»"],
}
"""``@`` stands for the id of a shared user, and ``§`` for the client's number."""
_WRITES: Final = ("scan", "key", "insert", "MERGE")
_SEARCH: Final = (
    "MATCH (u:User« {name: 'u@'})¦ {name: 'u@', n: 0})¦) WHERE u.name «IN ['u@', 'x']¦<= 'u1'»"
    "¦) WHERE toLower(u.name) = 'u@'»"
    "« SET u.seen = 1¦ SET u.n = 1 RETURN u.id¦ DELETE u"
    "¦ WITH u ORDER BY u.id LIMIT 1 SET u.n = 1 RETURN u.id»"
)
_ARRIVALS: Final = {
    "a matching insert": "«CREATE¦CREATE¦MERGE» (:User {id: «1000¦-5», name: 'u@', n: 0})",
    "a matching update": "MATCH (u:User {id: 50}) SET u.name = 'u@'",
    "an unrelated insert": "CREATE (:«User {id: 1000, name: 'zed', n: 0}¦Audit {name: 'u@'}»)",
}
_LINKED_GRAPH: Final = Graph(
    (
        *_GRAPH.data,
        "UNWIND [3, 9] AS i MATCH (u:User {id: i}), (v:User {id: i + 1})"
        " CREATE (:Order {id: i})-[:BY]->(u)-[:KNOWS]->(v)",
        "CREATE (c:Channel {id: 1}) WITH c UNWIND range(0, 39) AS i"
        " CREATE (c)-[:HAS {stars: i}]->(:Message {author: 'u' + i})-[:IN {stars: i}]->(c)",
    ),
    _GRAPH.schema,
)
_FIND: Final = "MATCH (u:User) WHERE toLower(u.name) = 'u0'"
_RENAME: Final = "MATCH (u:User {{id: {}}}) SET u.name = 'renamed'".format
_POST: Final = (
    "MATCH (c:Channel {{id: 1}}) UNWIND range(1, 2) AS i"
    " CREATE (c)-[:HAS {{stars: {0}}}]->(:Message {{author: 'u{0}'}})-[:IN {{stars: {0}}}]->(c)"
).format
_READS: Final = {
    "neighbours": (
        "MATCH (o:Order {id: 3})«¦ OPTIONAL MATCH (o)»«-->¦--¦-[:BY]->¦-[*1..2]->¦-[*0..1]->»"
        "(x«¦:User») RETURN x.name ORDER BY x.name",
        _RENAME(3),
        _RENAME("«9¦10¦50»"),
    ),
    "a procedure": (
        "«MATCH (x:User {id: 3}) CALL apoc.create.addLabels(x, ['Seen']) YIELD node"
        "¦CALL apoc.merge.node(['User'], {id: 3}) YIELD node"
        "¦MATCH (o:Order {id: 3}) CALL apoc.neighbors.tohop(o, 'BY>', 1) YIELD node"
        "¦CALL apoc.cypher.run('MATCH (x:User {id: 3}) RETURN x', {}) YIELD value"
        " WITH value.x AS node» RETURN node.name",
        _RENAME(3),
        _RENAME("«9¦50»"),
    ),
    "relationships": (
        "MATCH (:Channel {id: 1})««<-[:IN]-¦-[:HAS]->¦--»(m«¦:Message» {author: 'u7'})"
        "¦«<-[:IN {stars: 7}]-¦-[:HAS {stars: 7}]->»(m)» RETURN m.author",
        _POST(7),
        _POST(99),
    ),
}
"""A statement that reads more than its conditions say, a write that changes its result, and an
unrelated one."""


def schedules(chance: random.Random) -> Iterator[Schedule]:
    mixed, own_chance = _mixed(chance), random.Random(repr(chance.getstate()))
    for number in count(1):
        yield next(mixed) if number % _WORK_EVERY else _search_and_work(chance)
        if number % _WORK_EVERY == 0:
            yield _read_and_work(own_chance)


def _read_and_work(chance: random.Random) -> Schedule:
    """A client changes what a scan finds, reads more, and works until another client writes."""
    topic, is_related = chance.choice([*_READS]), chance.random() < 0.3
    read, matching, unrelated = (chosen(chance, template) for template in _READS[topic])
    statements = [read, f"{_FIND} SET u.seen = 1"]
    if topic != "relationships":  # only a search that precedes the lock protects another label
        chance.shuffle(statements)
    held = (Step("a", action) for action in (Begin(), *statements, Idle(_WORK_S)))
    steps = (*held, Step("b", matching if is_related else unrelated), Step("a", COMMIT))
    write = "a matching write" if is_related else "an unrelated write"
    return Schedule(steps, _LINKED_GRAPH, f"{write} beside {topic}")


def _search_and_work(chance: random.Random) -> Schedule:
    """A client changes what it finds, and works for a moment. Another client writes meanwhile."""
    topic, user = chance.choice([*_ARRIVALS, "a matching insert"]), str(chance.randrange(2))
    search, arrival = (chosen(chance, t).replace("@", user) for t in (_SEARCH, _ARRIVALS[topic]))
    meanwhile = chance.sample([Step("b", arrival), Step("a", Idle(_WORK_S))], 2)
    steps = (Step("a", Begin()), Step("a", search), *meanwhile, Step("a", COMMIT))
    return Schedule(steps, _GRAPH, f"work beside {topic}")


def _mixed(chance: random.Random) -> Iterator[Schedule]:
    for number in count(1):
        topic, user = chance.choice([*_STATEMENTS, "scan"]), chance.randrange(_SHARED)
        if has_batch := number % _BATCH_EVERY == 0:
            topic = chance.choice((topic, "scan", "lock"))  # the last two often block it
        programs, clients = [_transaction(chance, 1, topic, user)], chance.choice((2, 3))
        if has_batch:
            topic += ", JSON batch"
            if chance.random() < 0.5:
                programs.append([_batch_of_one_key(chance)])
            else:
                programs.append([_batch_of_all_slots(user)])
                programs.append([_statement(chance, 3, "insert", user)])
        for client in range(len(programs) + 1, clients + 1):
            user = chance.randrange(_SHARED)
            if chance.random() < 0.5:
                programs.append([_statement(chance, client, chance.choice(_WRITES), user)])
            else:
                programs.append(_transaction(chance, client, chance.choice([*_STATEMENTS]), user))
        steps = _interleaved(chance, programs)
        if number % _IDLE_EVERY == 0:
            end = max(index for index, step in enumerate(steps) if step.client == "a")
            steps.insert(end, Step("a", Idle(_IDLE_S)))
        yield Schedule(tuple(steps), _GRAPH, topic)


def _transaction(chance: random.Random, client: int, first_kind: str, user: int) -> list:
    """Most statements are about ``user``, so that one may lock or write what another has read."""
    statements = [_statement(chance, client, first_kind, user)]
    for kind in chance.choices([*_STATEMENTS, "key"], k=chance.randrange(3)):
        target = user if chance.random() < 0.7 else chance.randrange(_SHARED)
        statements.append(_statement(chance, client, kind, target))
    return [Begin(), *statements, COMMIT if chance.random() < 0.9 else ROLLBACK]


def _statement(chance: random.Random, client: int, kind: str, user: int) -> str:
    text = chosen(chance, chance.choice(_STATEMENTS[kind]))
    return text.replace("§", str(client)).replace("@", str(user))


def _batch_of_one_key(chance: random.Random) -> Batch:
    """An operation before the last also changes the property that the scans read."""
    user = chance.choice((10, 10, 2000))
    operations = [_merge(user, state=number) for number in range(chance.randint(2, 3))]
    chance.choice(operations[:-1])["properties"]["name"] = "renamed"
    return Batch(operations)


def _batch_of_all_slots(shared_user: int) -> Batch:
    """A batch is not atomic, so it has only one user that a transaction may use."""
    return Batch([_merge(user, state="sent") for user in (shared_user, *range(10, 9 + _SLOTS))])


def _merge(user: int, **properties: object) -> dict:
    return {"op": "merge_node", "label": "User", "key": {"id": user}, "properties": properties}


def _interleaved(chance: random.Random, programs: list[list]) -> list[Step]:
    """Merge the programs at random. The first begins, and usually stays open until the end."""
    first, *others = (
        [Step(client, action) for action in program]
        for client, program in zip("abc", programs, strict=False)
    )
    ending = [first.pop()] if chance.random() < 0.7 else []
    steps, queues = first[:2], [first[2:], *others]
    while queues := [queue for queue in queues if queue]:
        steps.append(chance.choice(queues).pop(0))
    return steps + ending
