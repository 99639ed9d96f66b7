"""Corpus: reads by key with hops and subqueries, in the shapes that object mappers send."""

import random
import re
from collections.abc import Iterator
from typing import Final

from cluster_core.cypher.runtime.compiled.tiering import WARM_UP_RUNS
from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.templates import chosen, lines

__all__ = ["cases", "read_of"]

_PARTS: Final = {
    "SUBQUERY": "«MATCH HOP FILTER RETURN AGGREGATE AS v¦MATCH HOP FILTER RETURN VALUE AS v¦"
    "MATCH HOP RETURN DISTINCT f.n AS v¦MATCH HOP WITH f.n AS n, count(*) AS c RETURN [n, c] AS v¦"
    "MATCH HOP WITH f, r ORDER BY f.x«¦ LIMIT 2» RETURN collect(f.x) AS v¦"
    "CALL (p) { BRANCHES } RETURN «collect(v)¦count(v)¦v» AS v¦BRANCHES¦"
    "MATCH HOP CALL (f) { MATCH (f)-[:L]-(g) RETURN «collect(g.n)¦count(*)» AS w } "
    "RETURN collect(f {.n, w}) AS v»",
    "BRANCHES": "MATCH HOP RETURN VALUE AS v UNION«¦ ALL» MATCH HOP FILTER RETURN VALUE AS v",
    "AGGREGATE": "«collect(VALUE)¦collect(DISTINCT VALUE)¦count(f)¦count(*) > 1¦max(r.w)¦"
    "count(DISTINCT f)¦sum(f.n)¦«any¦all»(n IN collect(f.n) WHERE n = 1)»",
    "VALUE": "«f¦r¦f.n¦r.w¦f {.n, .mixed}¦f {.*}¦f {.list, r, labels: labels(f)}¦f:Q¦f = p¦"
    "{node: f {.n}, w: r.w, own: p.n}¦coalesce(r.w, f.n)¦CASE WHEN r.w = 0 THEN f.n END¦type(r)¦"
    "«elementId¦id»(«f¦r») IS NULL¦[(f)-[:L]->(g) | g.n]¦r {.w}»",
    "FILTER": "«¦¦WHERE f.n > 0¦WHERE r.w = 1 «AND¦OR» f.n < 2¦WHERE f <> p¦WHERE f.n = p.n»",
    "HOP": "(p)«-[r:K]->¦<-[r:L]-¦-[r:K|L]-¦-[r]->»(f«¦¦:P¦:Q¦:$('P')»)",
}
_READS: Final = lines("""
    MATCH HOP FILTER RETURN «VALUE¦AGGREGATE¦p.n, AGGREGATE»
    MATCH HOP«-[:K]-(p)¦-[:L]->(:P)» RETURN VALUE
    MATCH HOP WITH f, VALUE AS v ORDER BY f.x RETURN v
    OPTIONAL MATCH HOP FILTER RETURN «p.n, VALUE¦AGGREGATE¦f, count(*)»
    OPTIONAL MATCH HOP «¦OPTIONAL »MATCH (f)-[:K]-(«g¦p») RETURN VALUE
    RETURN «p {.n, all: p {.*}, ¦{»found: [HOP FILTER | VALUE]}
    RETURN p.n, «COUNT { HOP FILTER }¦COLLECT { MATCH HOP RETURN VALUE ORDER BY f.x }»
    «¦¦OPTIONAL »CALL (p) { SUBQUERY } RETURN p {.n, v}
    CALL (p) { SUBQUERY } WITH p, v AS first CALL (p) { SUBQUERY } RETURN first, v
""")
_NODES: Final = 5
_CHAIN: Final = Graph(
    (
        f"UNWIND range(1, {_NODES}) AS id CREATE (:P {{id: id, n: id % 3, x: -id, list: [id]}})",
        "MATCH (a:P), (b:P {id: a.id + 1}) CREATE (a)-[:K {w: a.n}]->(b)",
        "MATCH (a:P), (b:P {id: 4 - a.id}) CREATE (a)-[:L]->(b) SET a:Q",
    )
)
"""A node has at most one relationship of each type and direction."""
_COLLECTS: Final = re.compile(r"(?i)collect|\[\(p\)")
_BRANCHES_OUT: Final = re.compile(r"[^<]-\[[^]]*]-\(|\[r]|UNION")
"""The order of a collected list is undefined if a statement matches both."""


def read_of(chance: random.Random, start: str) -> str:
    """Return a statement that continues ``start``, which binds ``p``."""
    text = f"{start}«¦¦ MATCH (p)-[:K]-(q) WITH q AS p» {chance.choice(_READS)}"
    for name, part in _PARTS.items():
        text = chosen(chance, text.replace(name, part))
    return text


def cases(chance: random.Random) -> Iterator[Case]:
    """Repeat each read until an ordinary server has compiled it, and then for every key."""
    while True:
        text = read_of(chance, "MATCH (p:P {id: $id})")
        if not (_COLLECTS.search(text) and _BRANCHES_OUT.search(text)):
            keys = [1] * WARM_UP_RUNS + [*range(_NODES + 1)]
            statements = tuple(Statement(text, {"id": key}) for key in keys)
            yield Case(statements, _CHAIN, chance.choice([None, "COMMIT"]), "a frequent read")
