"""Corpus: whole loaders, which write a node for each row and then link it to those of other rows.

A row may refer to an existing node, or to an earlier or a later row, and keys may repeat.
"""

import random
from collections.abc import Callable, Iterator
from typing import Final

from tests.oracle.cases import Case, Graph, single
from tests.oracle.regressions.contexts import APOC_CONTEXTS, placed
from tests.oracle.templates import chosen, lines

__all__ = ["cases", "page"]

_DATA: Final = (
    "CREATE (:Page {id: 0, name: 'Page0'})-[:LINKS]->(:Page {id: -1, name: 'Page-1'}), "
    "(:Tag {id: 101}), (:Tag {id: 102})",
)
_GRAPHS: Final = (
    Graph(_DATA),
    Graph(_DATA, ("CREATE CONSTRAINT page_id FOR (n:Page) REQUIRE n.id IS UNIQUE",)),
)
_ROWS: Final = (
    "UNWIND «$rows¦$rows¦$rows¦$rows¦apoc.coll.flatten([$rows])¦apoc.coll.toSet($rows)» AS row"
)
_NEW: Final = "{«name: row.name, ¦name: row.name, ¦»fresh: true}"
_FOUND: Final = "«{fresh: false}¦{fresh: false}¦{}¦row.changes»"
_LABELS: Final = "«['Page']¦['Page']¦[row.label]»"
_INNER: Final = (
    "'MERGE (p:Page {id: $row.id}) ON CREATE SET p.name = $row.name, p.fresh = true "
    "ON MATCH SET p.fresh = false RETURN p'"
)
_VALUE: Final = "{row: row}) YIELD value WITH row, value.p AS node"
_MERGING: Final = {
    "apoc.merge.node": lines(f"""
        CALL apoc.merge.node«¦¦¦WithStats»({_LABELS}, {{id: row.id}}, {_NEW}, {_FOUND}) YIELD node
    """),
    "an eager form": lines(f"""
        CALL apoc.merge.node«¦WithStats».eager(['Page'], {{id: row.id}}, {_NEW}, {_FOUND})
        … YIELD node
    """),
    "apoc.create.addLabels": lines("""
        MERGE (draft:Draft {id: row.id}) ON CREATE SET draft.name = row.name WITH row, draft
        … CALL apoc.create.«addLabels(draft, [¦setLabels(draft, ['Draft', »«'Page'¦row.label»])
        … YIELD node
    """),
    "dynamic Cypher": lines(f"""
        CALL apoc.cypher.«doIt¦runWrite»({_INNER}, {_VALUE}
        CALL apoc.do.«when(row.id < 9,¦case([row.id < 9,» {_INNER}¤, 'RETURN null AS p', {_VALUE}
    """),
    "a subquery": lines(f"""
        CALL (row) {{ CALL apoc.merge.node(['Page'], {{id: row.id}}, {_NEW}, {{fresh: false}})
        … YIELD node RETURN node }}
    """),
    "MERGE": lines("""
        MERGE (node:Page {id: row.id}) ON CREATE SET node.name = row.name, node.fresh = true
        … ON MATCH SET node.fresh = false WITH row, node
    """),
}
_CREATING: Final = lines(f"""
    CALL apoc.create.node({_LABELS}, {{id: row.id, name: row.name, fresh: true}}) YIELD node
    CALL apoc.create.nodes(['Page'], [{{id: row.id, name: row.name, fresh: true}}]) YIELD node
""")
_WRITERS: Final = {**_MERGING, "apoc.create.node": _CREATING}
_WEIGHTS: Final = (8, 1, 2, 4, 1, 1, 3)

_ONE_KEY: Final = lines("""
    WITH node, row.parent AS key
    WITH *, row.parent AS key
    WITH *, head(row.links) AS key WHERE key IS NOT NULL
""")
_KEYS: Final = lines("""
    «¦¦WITH node, row ¦WITH * WHERE row.id > 0 »UNWIND row.links AS key
    WITH node, row.links AS links UNWIND links AS key
    WITH node, row.links AS links UNWIND «links¦apoc.coll.toSet(links)¦reverse(links)» AS key
    UNWIND «[row.parent]¦[n IN row.links WHERE n < 9]¦apoc.coll.union(row.links, [0])» AS key
    UNWIND [row.links] AS links UNWIND links AS key
    SET node.loaded = true WITH node, row UNWIND row.links AS key
""")
_FINDS: Final = lines("""
    MATCH (other:Page {id: key})
    MATCH (other«:Page¦:Page¦») WHERE other.id = key
    MATCH (other:Page) WHERE toLower(other.name) = 'page' + key
    OPTIONAL MATCH (other:Page {id: key}) WITH * WHERE other IS NOT NULL
    MERGE (other:Page {id: key})«¦ ON CREATE SET other.stub = true» WITH *
    CALL (key) { MATCH (other:Page {id: key}) RETURN other }
    WITH *, head(COLLECT { MATCH (p:Page {id: key}) RETURN p }) AS other WHERE other IS NOT NULL
""")
_LINKS: Final = lines("""
    «MERGE¦MERGE¦CREATE» (node)-[:LINKS]->(other)
    «MERGE¦CREATE» (node)«-[:LINKS]->¦<-[:CITES]-»(other)«¦ ¤¦ SET node.linked = true»
    CALL apoc.merge.relationship«¦¦WithStats¦.eager¦WithStats.eager»(node, 'LINKS', {}, {}, other)
    … YIELD rel ¤
    CALL apoc.create.relationship(node, 'LINKS', {}, other) YIELD rel ¤
    SET other«.cited = true¦:Cited»
    CREATE (node)-[:LINKS {fresh: «node¦node¦other».fresh}]->(other)
    WITH node, count(other) AS count SET node.degree = count
""")
_RETURNED: Final = "RETURN «node.id, other.id¦node.id, count(other)¦node.id, node.fresh, other.id»"
_TAGGED: Final = "UNWIND «row.tags¦[101, 102]» AS tag"
_OTHER_USES: Final = {
    "its own node": lines(f"""
        «¦{_TAGGED} »«WITH * WHERE node.fresh CREATE (:Log {{key: row.id, at: row.at}})
        …¦CREATE (:Log {{at: row.at, fresh: node.fresh}})¦SET node.before = node.fresh»
        {_TAGGED} «MATCH¦MERGE» (t:Tag {{id: tag}})
        … «CREATE (node)-[:TAGGED {{fresh: node.fresh}}]->(t)
        …¦WITH * WHERE node.fresh «CREATE¦MERGE» (node)-[:TAGGED]->(t)
        …¦FOREACH (_ IN CASE WHEN node.fresh THEN [1] ELSE [] END | SET t.n = coalesce(t.n, 0) + 1)»
    """),
    "FOREACH": lines("""
        FOREACH (key IN row.links | MERGE (other:Page {id: key})
        …«¦ ON CREATE SET other.stub = true» MERGE (node)-[:LINKS]->(other))
    """),
    "a subquery of links": lines("""
        CALL (row, node) { UNWIND row.links AS key MATCH (other:Page {id: key})
        … MERGE (node)-[:LINKS]->(other) }
        UNWIND row.links AS key CALL (key, node) { MATCH (other:Page {id: key})
        … MERGE (node)-[:LINKS]->(other) }
    """),
    "a list in the pattern": lines("""
        MATCH (other:Page) WHERE other.id IN row.links «MERGE¦CREATE» (node)-[:LINKS]->(other)
        «¦UNWIND [1] AS once »MATCH (other:Page) WITH row, count(other) AS n
        … CREATE (:Log {at: row.at, n: n})
    """),
    "two passes": lines("""
        WITH collect({node: node, row: row}) AS done UNWIND done AS entry
        … WITH entry.node AS node, entry.row AS row UNWIND row.links AS key
        … MATCH (other:Page {id: key}) MERGE (node)-[:LINKS]->(other)
    """),
}
_TARGETS: Final[dict[str, Callable[[random.Random, list[int], int], list[int]]]] = {
    "any rows": lambda chance, ids, at: [ids[at - 3], *chance.sample([0, *ids, 99], 2)],
    "the next row": lambda _, ids, at: ids[at + 1 : at + 2],
    "earlier rows": lambda chance, ids, at: chance.sample([0, -1, *ids[:at]], 2),
}
"""The keys that the row at a place refers to."""
_REFERENCES: Final = {
    "several links": [*_TARGETS],
    "a subquery of links": ["any rows", "the next row"],
}
"""Neo4j's ``UNWIND`` reads one row ahead, which only a reference to the next row shows."""


def cases(chance: random.Random) -> Iterator[Case]:
    """Yield a statement that links rows once for each kind of reference.

    A list in the pattern runs on both graphs, since Neo4j's barrier then depends on the index.
    """
    while True:
        (writer,) = chance.choices([*_WRITERS], _WEIGHTS)
        use, rest = _use(chance)
        is_nested = "RETURN node" not in rest and chance.random() < 0.25
        write = chosen(chance, chance.choice(_WRITERS[writer]))
        write = write.replace("¤", "]" if "apoc.do.case" in write else "")
        ending = "FINISH" if is_nested else "RETURN count(*) AS count"
        rows, writes = chosen(chance, _ROWS), f"{write} {rest.replace('¤', ending)}"
        text, topic = f"{rows} {writes}", f"{writer}, {use}"
        if is_nested:
            context = chance.choice(APOC_CONTEXTS)
            text = placed(chance, context, rows, ["row"], writes, {"rows": None})
            topic += f", in {context}"
        graph, ids = chance.choice(_GRAPHS), [1, 2, 3, 4, 5, 6]
        if writer in _MERGING and (use == "its own node" or chance.random() < 0.4):
            ids = chance.choice(([1, 2, 1, 3, 2, 4], [1, 1, 2, 0, 3, 2], [3, 1, 2, 4, 3, 1]))
        for targets in map(_TARGETS.get, _REFERENCES.get(use, ["any rows"])):
            pages = [page(at, key, targets(chance, ids, at)) for at, key in enumerate(ids)]
            for each in _GRAPHS if use == "a list in the pattern" else [graph]:
                yield single(text, {"rows": pages}, graph=each, topic=topic)


def page(at: int, key: int, links: list[int]) -> dict:
    """Build the row at a place of ``$rows``."""
    return {
        "at": at,
        "id": key,
        "name": f"Page{key}",
        "label": "Page",
        "changes": {"fresh": False},
        "parent": links[0] if links else 0,
        "links": links,
        "tags": [101, 102][: 1 + at % 2],
    }


def _use(chance: random.Random) -> tuple[str, str]:
    """Return the topic and the text of the clauses that follow the write of a node."""
    uses = ["one link", "several links", *_OTHER_USES]
    (use,) = chance.choices(uses, (6, 10, 4, 1, 1, 1, 1))
    if use in _OTHER_USES:
        return use, chosen(chance, chance.choice(_OTHER_USES[use]))
    parts = _ONE_KEY if use == "one link" else _KEYS, _FINDS, [*_LINKS, _RETURNED]
    return use, chosen(chance, " ".join(map(chance.choice, parts)))
