"""The keys of ``DISJOINT BY``: batches that share the value of one never run at the same time."""

from collections.abc import Collection, Iterator

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.expressions import has_guard, is_random, slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.parser.expressions import Expression, ListOf, MapOf, Slot
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.values import Kind

__all__ = ["inferred_keys"]


def inferred_keys(
    query: bound_tree.Query, imports: Collection[int], info: StatementInfo
) -> list[Expression]:
    """Return the keys of ``AUTO``, given the outer slots that the subquery uses.

    They are the imported nodes and relationships, and the properties by which it merges each node.
    """
    keys: list[Expression] = [Slot(it) for it in sorted(imports) if info.kinds[it] in Kind.ELEMENT]
    for properties in _merged_properties(query):
        named = sorted(zip(properties.keys, properties.values, strict=True), key=lambda it: it[0])
        values = [value for _, value in named if _is_known_before(value, imports)]
        key = values[0] if len(values) == 1 else ListOf(values)
        if values and key not in keys:
            keys.append(key)
    info.uses += (slot for key in keys for slot in slots_of(key))
    return keys


def _merged_properties(query: bound_tree.Query) -> Iterator[MapOf]:
    merges = (part for part in walk_syntax(query) if isinstance(part, bound_tree.Merge))
    nodes = (element for merge in merges for element in merge.create.elements)
    maps = (node.properties for node in nodes if isinstance(node, bound_tree.NewNode))
    yield from sorted((it for it in maps if isinstance(it, MapOf)), key=lambda it: it.start)


def _is_known_before(value: Expression, imports: Collection[int]) -> bool:
    """Return True if ``value`` depends on the input row alone, and may be evaluated once more."""
    has_subquery = any(isinstance(part, bound_tree.Nested) for part in value.walk())
    is_repeatable = not (has_subquery or is_random(value) or has_guard(value))
    return is_repeatable and bool(slots := slots_of(value)) and slots.issubset(imports)
