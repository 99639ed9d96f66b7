"""The transactions of an online shop, on the graph of the Cypher benchmark."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from random import Random
from typing import Final

__all__ = ["WORKLOADS", "Transaction", "Workload", "draw_parameters"]

_BESTSELLERS: Final = 5


@dataclass(frozen=True, slots=True)
class Transaction:
    statements: tuple[str, ...]
    is_read: bool = False
    """True if the driver sends it in read mode."""
    is_causal: bool = False
    """True if it asks to see only its client's bookmarks, which other databases ignore."""


@dataclass(frozen=True, slots=True)
class Workload:
    kind: str
    name: str
    transactions: tuple[Transaction, ...]
    """Each is equally likely."""
    counter: str | None = None
    """A query whose result every commit raises by one."""


def draw_parameters(random: Random, sizes: Mapping[str, int]) -> dict[str, int]:
    customer, other = random.sample(range(sizes["Customer"]), 2)
    return {
        "customer": customer,
        "other": other,
        "product": random.randrange(sizes["Product"]),
        "bestseller": random.randrange(_BESTSELLERS),
        "unused": random.randrange(1 << 32, 1 << 62),
    }


def _read(statement: str) -> Transaction:
    return Transaction((statement,), is_read=True)


def _write(*statements: str) -> Transaction:
    return Transaction(statements)


_CUSTOMER: Final = "MATCH (c:Customer {id: $customer})"
_BY_KEY: Final = _read(f"{_CUSTOMER} RETURN c")
_ONE_HOP: Final = _read(
    f"{_CUSTOMER}-[:PLACED]->(o:Purchase) RETURN o.id, o.cents ORDER BY o.day DESC LIMIT 10"
)
_TWO_HOPS: Final = _read(
    f"{_CUSTOMER}-[:PLACED]->(o:Purchase)-[:INCLUDES]->(p:Product) "
    "RETURN p.title, o.day ORDER BY o.day DESC LIMIT 10"
)
_WITH_RELATIONSHIPS: Final = _read(
    f"{_CUSTOMER} RETURN c {{.*, labels: labels(c), element: elementId(c), "
    "purchases: [(c)-[:PLACED]->(o:Purchase) | o {.id, .cents, element: elementId(o)}]}"
)
_WITH_SUBQUERY: Final = _read(
    f"{_CUSTOMER} CALL {{ WITH c MATCH (c)-[:PLACED]->(o:Purchase) "
    "WITH o {.id, .cents} AS purchase RETURN collect(purchase) AS purchases } "
    "RETURN c {.name, purchases: purchases}"
)
_UPDATE: Final = _write(f"{_CUSTOMER} SET c.logins = coalesce(c.logins, 0) + 1 RETURN c.logins")
_CREATE: Final = _write(
    f"{_CUSTOMER} CREATE (c)-[:PLACED]->"
    "(o:Purchase {id: $unused, day: 1000, channel: 'web', cents: 500}) RETURN o"
)
_MERGE_RELATIONSHIP: Final = _write(
    f"{_CUSTOMER}, (p:Product {{id: $product}}) MERGE (c)-[:REVIEWED]->(p)"
)
_MERGE_NODE: Final = _write(
    "MERGE (k:Category {name: 'category ' + toString($unused)}) ON CREATE SET k.id = $unused "
    "RETURN k.id"
)
_GIFT: Final = _write(
    f"{_CUSTOMER} RETURN c.points",
    f"{_CUSTOMER} SET c.points = coalesce(c.points, 0) - 10",
    "MATCH (c:Customer {id: $other}) SET c.points = coalesce(c.points, 0) + 10",
)
_COUNT_VIEW: Final = _write(
    "MATCH (p:Product {id: 0}) SET p.views = coalesce(p.views, 0) + 1 RETURN p.views"
)
_REVIEW_BESTSELLER: Final = _write(
    f"{_CUSTOMER}, (p:Product {{id: $bestseller}}) "
    "CREATE (c)-[:REVIEWED {stars: 5}]->(p) SET p.reviews = coalesce(p.reviews, 0) + 1"
)
_READS: Final = (_BY_KEY, _BY_KEY, _ONE_HOP, _TWO_HOPS)
_CAUSAL_READS: Final = tuple(replace(read, is_causal=True) for read in _READS)
_WRITES: Final = (_UPDATE, _CREATE, _MERGE_RELATIONSHIP, _MERGE_NODE)

WORKLOADS: Final = (
    Workload("read", "Read by key", (_BY_KEY,)),
    Workload("read", "Read in write mode", (_write(*_BY_KEY.statements),)),
    Workload("read", "One hop", (_ONE_HOP,)),
    Workload("read", "Two hops", (_TWO_HOPS,)),
    Workload("compiled", "Pattern comprehension", (_WITH_RELATIONSHIPS,)),
    Workload("compiled", "Collecting subquery", (_WITH_SUBQUERY,)),
    Workload("compiled", "Comprehension in write mode", (_write(*_WITH_RELATIONSHIPS.statements),)),
    Workload("compiled", "Two hops in write mode", (_write(*_TWO_HOPS.statements),)),
    Workload("write", "Update by key", (_UPDATE,), "MATCH (c:Customer) RETURN sum(c.logins)"),
    Workload("write", "Node with relationship", (_CREATE,), "MATCH (o:Purchase) RETURN count(o)"),
    Workload("write", "Merge a relationship", (_MERGE_RELATIONSHIP,)),
    Workload(
        "write", "Merge by a plain index", (_MERGE_NODE,), "MATCH (k:Category) RETURN count(k)"
    ),
    Workload("write", "Three statements", (_GIFT,)),
    Workload("mixed", "One write in five", _READS * 4 + _WRITES),
    Workload("causal", "Causal read by key", _CAUSAL_READS[:1]),
    Workload("causal", "Causal reads among writes", _CAUSAL_READS * 4 + _WRITES),
    Workload("hot", "One counter", (_COUNT_VIEW,), "MATCH (p:Product) RETURN sum(p.views)"),
    Workload(
        "hot", "Five hot nodes", (_REVIEW_BESTSELLER,), "MATCH (p:Product) RETURN sum(p.reviews)"
    ),
)
