"""The workload. A result has no nulls, and each ``ORDER BY`` is total, so answers are comparable.

No pattern can match one relationship twice, because Ladybug would allow that and Cypher does not.
"""

from random import Random
from typing import Final, NamedTuple

from benchmarks.harness.cypher.shop import DAYS, sizes

__all__ = ["STATEMENTS", "WRITE", "Statement"]


class Statement(NamedTuple):
    kind: str
    """Its class: short, hops, scan, join or rows."""
    name: str
    text: str

    def parameters(self, turn: int, customers: int) -> dict[str, int]:
        """Return the parameters of a turn, which are the same for every database."""
        random = Random(turn)
        values = {
            "customer": random.randrange(customers),
            "day": random.randrange(DAYS // 2),
            "born": random.randrange(1960, 1980),
            "price": random.randrange(20, 120),
        }
        return {name: value for name, value in values.items() if f"${name}" in self.text}


WRITE: Final = "MATCH (c:Customer {id: $customer}) SET c.seen = $now"
"""Changes a node that the statements read, but none of their answers."""

_EXPORTED: Final = sizes(1)
"""Exports do not grow beyond scale 1, so that they fit in one JSON response."""
_OWN: Final = "MATCH (c:Customer {id: $customer})"
_PERIOD: Final = "o.day >= $day AND o.day < $day"

STATEMENTS: Final = (
    Statement("short", "account", f"{_OWN} RETURN c.name, c.region, c.born"),
    Statement(
        "short",
        "latest purchases",
        f"{_OWN}-[:PLACED]->(o:Purchase) RETURN o.id, o.day, o.cents "
        "ORDER BY o.day DESC, o.id LIMIT 5",
    ),
    Statement(
        "short",
        "purchased items",
        f"{_OWN}-[:PLACED]->(o:Purchase)-[i:INCLUDES]->(p:Product) "
        "RETURN o.id, p.title, i.quantity",
    ),
    Statement(
        "hops",
        "similar taste",
        f"{_OWN}-[:REVIEWED]->(:Product)<-[r:REVIEWED]-(other:Customer) "
        "WHERE other.id <> $customer AND r.stars >= 3 "
        "RETURN other.id, count(*) AS shared ORDER BY shared DESC, other.id LIMIT 10",
    ),
    Statement(
        "hops",
        "bought together",
        f"{_OWN}-[:REVIEWED]->(p:Product)<-[:INCLUDES]-(:Purchase)-[:INCLUDES]->(q:Product) "
        "WHERE q.id <> p.id RETURN q.title, count(*) AS n ORDER BY n DESC, q.title LIMIT 10",
    ),
    Statement(
        "hops",
        "alternatives",
        f"{_OWN}-[:PLACED]->(:Purchase)-[:INCLUDES]->(:Product)-[:RESEMBLES*1..2]->(q:Product) "
        "WHERE q.price > $price RETURN count(DISTINCT q.id) AS n",
    ),
    Statement(
        "scan",
        "revenue by channel",
        f"MATCH (o:Purchase) WHERE {_PERIOD} + 365 "
        "RETURN o.channel, count(*) AS n, sum(o.cents) AS cents ORDER BY o.channel",
    ),
    Statement(
        "scan",
        "largest purchases",
        "MATCH (o:Purchase) WHERE o.day >= $day AND o.channel <> 'phone' "
        "RETURN o.id, o.cents ORDER BY o.cents DESC, o.id LIMIT 20",
    ),
    Statement(
        "scan",
        "title search",
        "MATCH (p:Product) WHERE p.title CONTAINS 'kettle' AND p.price > $price "
        "RETURN count(*) AS n, avg(p.price) AS mean",
    ),
    Statement(
        "scan",
        "star histogram",
        "MATCH (:Customer)-[r:REVIEWED]->(:Product) WHERE r.stars <> 1 + $day % 5 "
        "RETURN r.stars, count(*) AS n ORDER BY r.stars",
    ),
    Statement(
        "join",
        "revenue by region",
        "MATCH (c:Customer)-[:PLACED]->(o:Purchase) WHERE o.day >= $day "
        "RETURN c.region, sum(o.cents) AS cents ORDER BY c.region",
    ),
    Statement(
        "join",
        "units by category",
        "MATCH (o:Purchase)-[i:INCLUDES]->(:Product)-[:LISTED_IN]->(k:Category) "
        f"WHERE {_PERIOD} + 365 "
        "RETURN k.name, sum(i.quantity) AS units ORDER BY units DESC, k.name LIMIT 10",
    ),
    Statement(
        "join",
        "never reviewed",
        "MATCH (p:Product) WHERE p.price > $price AND NOT (p)<-[:REVIEWED]-(:Customer) "
        "RETURN count(*) AS n",
    ),
    Statement(
        "join",
        "verified reviews",
        "MATCH (c:Customer)-[:PLACED]->(:Purchase)-[:INCLUDES]->(p:Product)<-[:REVIEWED]-(c) "
        "WHERE c.born >= $born RETURN count(*) AS n",
    ),
    Statement(
        "rows",
        "export purchases",
        f"MATCH (o:Purchase) WHERE {_PERIOD} + 300 AND o.id < {_EXPORTED['Purchase']} "
        "RETURN o.id, o.day, o.channel, o.cents",
    ),
    Statement(
        "rows",
        "export reviews",
        "MATCH (c:Customer)-[r:REVIEWED]->(p:Product) WHERE c.born >= $born AND c.born < $born + 8 "
        f"AND c.id < {_EXPORTED['Customer']} RETURN c.name, p.title, r.stars",
    ),
)
