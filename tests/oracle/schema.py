"""Corpus: sequences of schema commands that often collide, with writes and listings among them.

Neo4j Community has only uniqueness constraints, so the other kinds are not compared.
"""

import random
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.templates import chosen, lines

__all__ = ["cases"]

_GRAPH: Final = Graph(("CREATE (a:A {k: 1, s: 'a'})-[:R {k: 1}]->(:A {k: 2, s: 'a'})-[:R]->(a)",))
_NAME: Final = "«first¦second¦`third one`¦$name»"
_TARGET: Final = f"{_NAME}« IF NOT EXISTS¦» FOR «(e:A)¦(e:A)¦(e:A)¦(e:B)¦()-[e:R]-«>¦»()»"
_KEYS: Final = "«e.k¦e.k¦e.k¦e.s¦e.k, e.s¦e.«s¦s¦k», e.k»"
_CREATIONS: Final = lines(f"""
    CREATE «RANGE ¦»INDEX {_TARGET} ON ({_KEYS})«¦¦¦ OPTIONS {{«¦absent: 1¦indexConfig: {{}}»}}»
    CREATE «TEXT¦POINT» INDEX {_TARGET} ON ({_KEYS})
    CREATE FULLTEXT INDEX {_TARGET} ON EACH [{_KEYS}]
    …«¦¦ OPTIONS {{indexConfig: {{`fulltext.analyzer`: «'english'¦'simple'¦'absent'»}}}}»
    CREATE VECTOR INDEX {_TARGET} ON e.k OPTIONS {{indexConfig: {{`vector.dimensions`: «2¦2¦3¦0»,
    … `vector.similarity_function`: '«cosine¦cosine¦EUCLIDEAN¦absent»'}}}}
    CREATE CONSTRAINT {_TARGET} REQUIRE ({_KEYS}) IS «¦¦¦NODE ¦REL »UNIQUE
    CREATE CONSTRAINT {_TARGET} REQUIRE e.«k¦k¦s» IS UNIQUE
""")
_USES: Final = lines(f"""
    DROP «INDEX¦CONSTRAINT» {_NAME}« IF EXISTS¦»
    DROP «INDEX¦CONSTRAINT» {_NAME}« IF EXISTS¦»
    «CREATE¦MERGE» (:A {{k: «1¦1.0¦3¦'1'», s: '«a¦b»'}})«-[:R {{k: «1¦2»}}]->(:B)¦»
    MATCH «(e:A)¦()-[e:R]->()» SET e.«k¦s» = «1¦null¦[1, 2]»
    SHOW «ALL ¦RANGE ¦TEXT ¦POINT ¦FULLTEXT ¦VECTOR ¦»INDEX«ES¦» YIELD name, type,
    … «state, populationPercent¦indexProvider¦createStatement¦options¦failureMessage»
    … WHERE type <> 'LOOKUP'
    SHOW «ALL ¦UNIQUE ¦NODE UNIQUENESS ¦REL UNIQUE ¦KEY ¦EXISTENCE ¦»CONSTRAINT«S¦» YIELD name,
    … «type, propertyType¦createStatement¦options¦ownedIndex RETURN count(*)»
    SHOW «INDEXES¦CONSTRAINTS»« YIELD *¦» WHERE name = 'absent'
""")


def cases(chance: random.Random) -> Iterator[Case]:
    while True:
        templates = [*chance.choices(_CREATIONS, k=3), *chance.choices(_USES, k=3)]
        texts = [chosen(chance, template) for template in templates]
        statements = (Statement(text, {"name": "first"} if "$" in text else None) for text in texts)
        yield Case(tuple(statements), _GRAPH)
