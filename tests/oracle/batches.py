"""Corpus: an ordered batch of events with repeated keys, applied by several write clauses.

Each event ``e`` names two items, ``x`` and ``y``, which may be the same. The result depends on the
order of the rows, so the items are found in ways that keep it.

Two forms are left out, whose order in Neo4j is an accident of its plan: ``UNWIND`` between writes,
which reads one row ahead, and a creation between writes, which often gets an ``Eager`` operator.
"""

import random
from collections.abc import Iterator
from typing import Any, Final

from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.templates import chosen, lines

__all__ = ["cases"]

_BATCHES_PER_TEXT: Final = 2
_ITEMS: Final = 3
_GRAPH: Final = Graph(
    (
        f"UNWIND range(0, {_ITEMS - 1}) AS i CREATE (n:Item {{id: i, state: 'new'}})"
        "-[:HAS {state: 'new'}]->(:Part {id: i}) "
        "FOREACH (_ IN range(1, i) | SET n:Open, n.seen = 0)",
    ),
    ("CREATE CONSTRAINT item_id FOR (n:Item) REQUIRE n.id IS UNIQUE",),
)
_STARTS: Final = lines("""
    UNWIND $events AS e MATCH (x:Item {id: e.x}), (y:Item {id: e.y}) WITH * ORDER BY e.time« DESC¦»
    UNWIND $events AS e MERGE (x:Item {id: e.x}) MERGE (y:Item {id: e.y})
    UNWIND $events AS e MERGE (y:Item {id: e.y}) MERGE (x:Item {id: e.x})
    … «ON CREATE SET x.state = 'made' ¦»ON MATCH SET «x¦y»«.state = e.kind¦.seen = e.time¦:Open»
    MATCH (n:Item) WITH n ORDER BY n.id WITH collect(n) AS items UNWIND $events AS e
    … WITH e, items[e.x] AS x, items[e.y] AS y WHERE x IS NOT NULL AND y IS NOT NULL
""")
_CHANGES: Final = lines("""
    SET @.state = «e.kind¦'done'¦e.note»
    SET @.state = e.kind
    SET @.seen = «e.time¦-e.time¦e['time']»
    SET «x¦y».seen = e.time, «x¦y».state = e.kind
    SET @ += {state: e.kind«¦, seen: e.note»}
    REMOVE @.«state¦seen»
    SET @:Open«¦:Late»
    REMOVE @:Open«¦:Late»
""")
_CONFLICTING: Final = lines("""
    SET @[e.field] = e.time
    SET @ += e.fields
    SET @ = {id: e.@, «state: e.kind¦seen: e.time»}
    «SET¦REMOVE» @:$(e.label)
    SET @.state = e.state
    SET @.seen = coalesce(toInteger(@.seen), 0) * 2 + e.time
    SET @.seen = e.steps[«0¦e.x»]
    SET @.before = «x¦y».state
""")
"""Changes that read what others write, or that may write anything."""
_LISTS: Final = (
    "«CASE e.kind WHEN '«open¦close»' THEN [1] «ELSE [] ¦»END¦range(1, e.time % 3)¦e.steps»"
)
_BETWEEN: Final = lines("""
    WITH *«¦ WHERE e.kind <> 'skip'¦ ORDER BY e.time DESC»
    WITH * MATCH (@)-[r§:HAS]->() SET r§.state = «e.kind¦e.note»
""")
_ENDINGS: Final = lines("""
    «FINISH¦RETURN count(*)»
    WITH count(*) AS events MATCH (n:Open) RETURN events, n.id
    CREATE (@)-[:LOGGED]->(:Entry {at: e.time})
    MERGE (t:Tally {name: e.kind}) ON MATCH SET t.last = e.time«¦ SET t.last = -e.time»
    MERGE (x)-[r:MET]->(y) ON CREATE SET r.state = 'made' ON MATCH SET r.state = e.kind
""")


def cases(chance: random.Random) -> Iterator[Case]:
    while True:
        changes = _CHANGES + _CONFLICTING * chance.randrange(2)
        clauses = [_filled(chance, _STARTS)]
        for number in range(chance.randint(2, 4)):
            if number and chance.random() < 0.2:
                clauses.append(_filled(chance, _BETWEEN).replace("§", str(number)))
            clauses.append(_write(chance, changes, depth=0))
        text = " ".join((*clauses, _filled(chance, _ENDINGS)))
        for _ in range(_BATCHES_PER_TEXT):
            events = [_event(chance, time) for time in range(1, chance.randint(4, 9))]
            yield Case((Statement(text, {"events": events}),), _GRAPH)


def _write(chance: random.Random, changes: list[str], depth: int, *, in_loop: bool = False) -> str:
    """Return a change, or a loop or unit subquery around further writes."""
    roll = chance.random()
    if depth == 2 or roll < 0.6:
        return _filled(chance, changes)
    in_loop |= roll < 0.85
    count = chance.randint(1, 2)
    body = " ".join(_write(chance, changes, depth + 1, in_loop=in_loop) for _ in range(count))
    if in_loop:
        return f"FOREACH (item{depth} IN {chosen(chance, _LISTS)} | {body})"
    condition = chosen(chance, "«¦WITH * WHERE e.kind «=¦<>» 'open' »")
    return f"WITH * CALL (e, x, y) {{ {condition}{body} }}"


def _filled(chance: random.Random, templates: list[str]) -> str:
    """``@`` stands for the same item throughout a template."""
    return chosen(chance, chance.choice(templates)).replace("@", chance.choice("xy"))


def _event(chance: random.Random, time: int) -> dict[str, Any]:
    """One of the keys belongs to no item yet."""
    return {
        "time": time,
        "x": chance.randrange(_ITEMS + 1),
        "y": chance.randrange(_ITEMS + 1),
        "kind": chance.choice(("open", "open", "close", "close", "skip")),
        "state": f"state {time}",
        "note": chance.choice((None, f"note {time}")),
        "field": chance.choice(("state", "seen")),
        "fields": chance.choice(({}, {"state": f"map {time}"}, {"seen": time, "state": None})),
        "label": chance.choice(("Open", "Late")),
        "steps": [1, 2][: chance.randrange(3)],
    }
