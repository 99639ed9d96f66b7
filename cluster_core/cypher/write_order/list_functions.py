"""List functions: which arguments give a result its items, and so its order or its lack of one.

Each function that takes and returns a list is in one of these tables.
"""

from typing import Final

from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Call, Expression

__all__ = [
    "FLATTENING",
    "JOINING",
    "ORDERING",
    "REGROUPING",
    "SELECTING",
    "as_access",
    "joined_lists",
]

SELECTING: Final = frozenset(
    (
        *("coll.distinct", "coll.remove", "nullif", "reverse", "tail"),
        *("tobooleanlist", "tofloatlist", "tointegerlist", "tostringlist"),
        *("apoc.coll.dropduplicateneighbors", "apoc.coll.duplicates", "apoc.coll.intersection"),
        *("apoc.coll.remove", "apoc.coll.removeall", "apoc.coll.shuffle", "apoc.coll.subtract"),
        *("apoc.coll.toset", "apoc.convert.tolist", "apoc.convert.toset"),
    )
)
"""They return some or all items of their first argument, perhaps converted."""

JOINING: Final = {
    **dict.fromkeys(("apoc.coll.disjunction", "apoc.coll.union", "apoc.coll.unionall"), "LL"),
    **dict.fromkeys(("apoc.coll.insert", "apoc.coll.set", "coll.insert"), "L-I"),
    "apoc.coll.insertall": "L-L",
}
"""They return the items of several arguments, each of which is a List, an Item or neither."""

FLATTENING: Final = frozenset(("apoc.coll.flatten", "coll.flatten"))

REGROUPING: Final = frozenset(
    (
        *("apoc.coll.frequencies", "apoc.coll.partition", "apoc.coll.zip", "coll.zip"),
        *("apoc.map.mget", "apoc.map.values"),
    )
)
"""They put items into new containers. ``unsorted_lists.py`` or :func:`as_access` has each."""

ORDERING: Final = frozenset(
    (
        *("apoc.coll.sort", "apoc.coll.sortmaps", "apoc.coll.sortmulti", "apoc.coll.sortnodes"),
        *("coll.sort", "apoc.coll.pairs", "apoc.coll.pairsmin", "apoc.coll.runningtotal"),
        *("apoc.coll.fill", "apoc.convert.fromjsonlist", "range", "split"),
    )
)
"""They sort, or make new items in a sequence. Pairs of neighbours form a chain, which tied rows
would leave with many ends."""


def as_access(value: Expression) -> Expression:
    """Restate a function that reads a map by literal keys as the entries that it gives."""
    match value:
        case tree.Subscript(subject, tree.Constant(str(key))) | Call(
            "apoc.map.get", [subject, tree.Constant(str(key))]
        ):
            return as_access(tree.Property(subject, key))
        case Call("apoc.map.mget" | "apoc.map.values", [subject, tree.ListOf(keys)]):
            return tree.ListOf([tree.Subscript(subject, key) for key in keys])
        case tree.Property(
            Call("apoc.map.merge", [subject, tree.MapOf(keys) as entries])
            | tree.Binary("+", subject, tree.MapOf(keys) as entries),
            key,
        ):
            return tree.Property(entries if key in keys else subject, key)
    return value


def joined_lists(value: Expression | None) -> list[Expression]:
    """Return the lists that ``value`` concatenates, if it may be a concatenation."""
    match value:
        case tree.Binary("+", left, right):
            return [left, right]
        case Call(name, arguments) if name in JOINING:
            roles = zip(JOINING[name], arguments, strict=False)
            lists = [it if role == "L" else tree.ListOf([it]) for role, it in roles if role != "-"]
            return lists[::-1] if arguments[1] == tree.Constant(0) else lists
        case Call(name, [tree.ListOf(items)]) if name in FLATTENING:
            return items
        case Call(name, [tree.ListOf(items), depth]) if name in FLATTENING:
            return [Call(name, [it, depth]) if isinstance(it, tree.ListOf) else it for it in items]
    return []
