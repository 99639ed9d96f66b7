"""Access path selection: the cheapest way to find one element of a pattern without an expansion."""

import math
from collections.abc import Callable, Iterable, Set
from typing import Final, Literal, NamedTuple

from cluster_core.cypher.binder.bound_tree import Link
from cluster_core.cypher.planner.cardinality import (
    DEFAULT_SELECTIVITY,
    Estimates,
)
from cluster_core.cypher.planner.conditions import (
    Compared,
    Condition,
    Facts,
    Identified,
    JoinKey,
    Pattern,
)
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.runtime.operators.joins import NESTED_ROWS_MAX
from cluster_core.cypher.store import Index, Of

__all__ = ["STORE_COSTS", "AccessPaths", "Find"]


class Costs(NamedTuple):
    """The costs of elementary steps."""

    scan: float
    """Starting a scan, which in the store is a request to every partition."""
    look_up: float
    record: float
    node: float
    """Finding one node's adjacency list."""
    row: float
    hash: float
    """Computing a key, and entering it in a hash table."""
    row_later: float
    """The expected cost of one row in later moves."""


STORE_COSTS: Final = Costs(scan=500, look_up=20, record=8, node=4, row=2, hash=2, row_later=10)
_CACHE_COSTS: Final = Costs(
    scan=5, look_up=0.03, record=0.004, node=0.008, row=0.008, hash=0.2, row_later=0.03
)

_ENTRIES_PER_RECORD: Final = 8
"""So many index entries are read in the time of one record."""
_UNION_GAIN: Final = 2
"""A union tests its candidates several times, so it must be cheaper by this factor."""
_BRANCH_COST: Final = 40
"""The fixed cost of those tests, for which a few thousand cached nodes can be scanned."""
_TYPES_MAX: Final = 16


class Find(NamedTuple):
    """An access path: finds a node, or the relationship of ``link``, without an expansion."""

    slot: int
    link: Link | None
    how: Literal["scan", "seek", "cid", "hash", "union"]
    labels: tuple[str, ...]
    compared: list[Compared]
    identified: Identified | None = None
    by_index: Index | None = None
    keys: tuple[JoinKey, ...] = ()
    """Those of a hash join, which may also stand in for a seek."""
    branches: tuple[tuple[Find, list[Condition]], ...] = ()
    """Those of a union, each with the conditions of its alternative that it searches by."""
    disjunction: Condition | None = None

    @property
    def of(self) -> Of:
        return "edges" if self.link else "nodes"

    @property
    def conditions(self) -> list[Condition]:
        """The conditions that it searches by, other than labels."""
        used = [fact.condition for fact in (*self.compared, *self.keys, self.identified) if fact]
        return list(dict.fromkeys(used)) if self.disjunction is None else [self.disjunction]

    @property
    def equalities(self) -> list[Compared | JoinKey | Identified]:
        """The ``=`` and ``IN`` that it searches by, or that its branches do."""
        if self.branches:
            return [fact for branch, _ in self.branches for fact in branch.equalities]
        if self.identified is not None:
            return [self.identified]
        return [*(it for it in self.compared if it.operator in ("eq", "in")), *self.keys]

    def varies(self, fixed: Set[int]) -> bool:
        """Return True if an equality reads a slot other than the ``fixed`` ones."""
        return any(not fact.needs <= fixed for fact in self.equalities)

    @property
    def is_point_read(self) -> bool:
        """True for a lookup by CID or by a unique key."""
        return self.how == "cid" or (self.by_index is not None and self.by_index.unique)

    @property
    def is_indexed(self) -> bool:
        """True if the store finds the elements for a row without a scan."""
        if self.branches:
            return all(branch.is_indexed for branch, _ in self.branches)
        return self.is_point_read or self.searches_by_row

    @property
    def is_by_equalities(self) -> bool:
        return all(it.operator == "eq" and it.bound_of is None for it in self.compared)

    @property
    def searches_by_row(self) -> bool:
        """True if the store's index is searched by a value of the input row."""
        indexed = self.by_index.properties if self.by_index else ()
        return any(compared.needs and compared.property in indexed for compared in self.compared)


class Access(NamedTuple):
    find: Find
    cost: float
    matches: float
    """The estimated number for one input row."""


class AccessPaths:
    """With ``seeks``, it uses seeks even for constant values. ``anchor`` is always scanned."""

    def __init__(
        self, pattern: Pattern, estimates: Estimates, seeks: bool, anchor: int | None
    ) -> None:
        self.costs: Final = _CACHE_COSTS if estimates.is_cached else STORE_COSTS
        self.selectivities: Final[dict[Condition, float]] = {}
        self._pattern = pattern
        self._estimates = estimates
        self._seeks = seeks
        self._anchor = anchor
        self._links = {link.slot: link for link in pattern.links}
        self._paths = {path.slot for path in pattern.graph.paths}
        for slot, facts in list(pattern.facts.items()):
            self._estimate(self._of(slot), self.labels(slot), facts)

    def labels(self, slot: int) -> tuple[str, ...]:
        if slot in self._links:
            types = self._links[slot].types or ()
            return types if len(types) == 1 else ()
        return tuple(self._pattern.facts[slot].labels)

    def _of(self, slot: int) -> Of:
        return "edges" if slot in self._links else "nodes"

    def _estimate(self, of: Of, labels: tuple[str, ...], facts: Facts) -> float:
        """Enter the selectivities of ``facts``, and return their product.

        Labels are counted when a node is reached.
        """
        estimates, count = self._estimates, self._estimates.count(of, labels)
        shares = {key.condition: 1 / math.sqrt(count) for key in facts.keys}
        for compared in facts.compared:
            shares[compared.condition] = estimates.selectivity(of, labels, compared)
        for identified in facts.identified:
            shares[identified.condition] = self._ids(identified) / count
        for condition, branches in facts.disjunctions.items():
            share = sum(self._estimate(of, (*labels, *each.labels), each) for each in branches)
            shares.setdefault(condition, min(share, DEFAULT_SELECTIVITY))
        for condition, share in (dict.fromkeys(facts.labels.values(), 1.0) | shares).items():
            self.selectivities[condition] = min(share, self.selectivities.get(condition, 1.0))
        return math.prod(shares.values())

    def _ids(self, identified: Identified) -> float:
        return self._estimates.items(identified.value) if identified.several else 1

    def _share(self, conditions: Iterable[Condition]) -> float:
        return math.prod(map(self.selectivities.__getitem__, conditions))

    def _is_known(self, needs: set[int], unbound: set[int]) -> bool:
        return needs.isdisjoint(unbound) and needs.isdisjoint(self._paths)

    def can_find(self, link: Link, unbound: set[int]) -> bool:
        """Several types need a union, which pays only for a lookup in their indexes."""
        if len(types := link.types or ()) < 2:
            return True
        compared = self._pattern.facts[link.slot].compared
        known = [each for each in compared if self._is_known(each.needs, unbound)]
        is_indexed = all(self._estimates.index("edges", (name,), known) for name in types)
        return is_indexed and len(types) <= _TYPES_MAX and link.slot != self._anchor

    def best(
        self, slot: int, unbound: set[int], rows: float, risk: Callable[[Find], int] | None
    ) -> Access:
        """If there may be many rows, their ``risk`` ranks the access paths before their cost."""
        facts, link = self._pattern.facts[slot], self._links.get(slot)
        scan = self._with(Find(slot, link, "scan", self.labels(slot), []), facts, unbound)
        if (hinted := self.hinted(slot, scan.compared)) is not None:
            return self._search(scan._replace(compared=hinted, keys=()), rows)
        if slot == self._anchor:
            return self._search(scan._replace(keys=()), rows)
        for identified in facts.identified:
            if self._is_known(identified.needs, unbound) and not (link and identified.by_identity):
                count = self._ids(identified)
                find = Find(slot, link, "cid", scan.labels, [], identified)
                return Access(find, rows * count * self.costs.look_up, count)
        if link is not None and link.types and len(link.types) > 1:
            typed = (scan._replace(labels=(name,)) for name in dict.fromkeys(link.types))
            return _union(scan, None, [(self._search(find, rows), []) for find in typed])
        best = self._search(scan, rows)
        for condition, alternatives in facts.disjunctions.items():
            branches = [
                self._branch(scan, each, unbound, rows, repeats=risk is not None)
                for each in alternatives
            ]
            if all(conditions for _, conditions in branches):
                union = _union(scan, condition, branches)
                is_safer = risk is not None and risk(union.find) < risk(best.find)
                best = union if is_safer or self._is_better(union, best, rows) else best
        return best

    def _with(self, scan: Find, facts: Facts, unbound: set[int]) -> Find:
        """Add the facts whose values are known."""
        if not (facts.compared or facts.keys):
            return scan
        compared = [each for each in facts.compared if self._is_known(each.needs, unbound)]
        keys = [key for key in facts.keys if self._is_known(key.needs, unbound) and not self._seeks]
        return scan._replace(compared=scan.compared + compared, keys=(*scan.keys, *keys))

    def _branch(
        self, scan: Find, facts: Facts, unbound: set[int], rows: float, *, repeats: bool
    ) -> tuple[Access, list[Condition]]:
        """The conditions are empty if the alternative would need a scan of its own."""
        labels = {} if scan.link else facts.labels
        labelled = scan._replace(labels=tuple(dict.fromkeys((*scan.labels, *labels))))
        access = self._search(self._with(labelled, facts, unbound), rows)
        find, shared = access.find, scan.conditions
        is_join = find.how != "scan" and (repeats or rows > NESTED_ROWS_MAX)
        if not (labels or is_join or self._is_keyed(find)) or any(
            compared.bound_of for compared in facts.compared
        ):
            return access, []
        return access, [*labels.values(), *(used for used in find.conditions if used not in shared)]

    def _is_better(self, union: Access, other: Access, rows: float) -> bool:
        """Declared indexes of some labels also spare the cache an index of all nodes."""
        is_indexed = all(branch.by_index for branch, _ in union.find.branches)
        is_join = any(branch.keys for branch, _ in union.find.branches)
        test = self.costs.row + self.costs.hash * is_join  # the filter then computes keys too
        cost, rival = (each.cost + rows * each.matches * test for each in (union, other))
        cost += 0 if is_join or is_indexed else _BRANCH_COST * len(union.find.branches)
        is_unlabelled = not (other.find.labels or other.find.branches)
        return _UNION_GAIN * cost < rival or (is_indexed and is_unlabelled)

    def _is_keyed(self, find: Find) -> bool:
        """Return True if an index of the store or of the cache spares a scan."""
        has_value_index = self._estimates.is_cached and (find.link is None or find.how == "seek")
        return find.by_index is not None or (
            has_value_index and any(each.operator in ("eq", "in") for each in find.compared)
        )

    def _search(self, scan: Find, rows: float) -> Access:
        find = self._method(scan) if scan.compared or scan.keys else scan
        costs, index, count = self.costs, find.by_index, self._estimates.count(scan.of, scan.labels)
        matches, lookups = count * self._share(find.conditions), rows if find.how == "seek" else 1
        if index is not None and index.unique:
            keys = math.prod(
                map(self._estimates.values, self._estimates.unique_key(index, find.compared))
            )
            matches, cost = min(matches, keys), lookups * keys * costs.look_up
        else:
            listed = matches
            if find.how == "hash":
                constant = (each.condition for each in find.compared if not each.needs)
                listed = count * self._share(dict.fromkeys(constant))
            read = min(count, listed * lookups) if self._is_keyed(find) else count
            if index is not None and all(each.operator == "contains" for each in find.compared):
                read += count / _ENTRIES_PER_RECORD  # a text index is read in full
            cost = (1 + rows // BATCH) * (costs.scan + read * costs.record)
            cost += (listed + rows) * costs.hash if find.how == "hash" else 0
        return Access(find, cost + rows * matches * costs.row, matches)

    def _method(self, scan: Find) -> Find:
        """Choose among a seek, a hash join and a scan."""
        estimates, compared = self._estimates, scan.compared
        ranked = self._most_selective_first(scan)
        if estimates.is_cached:  # the first comparison chooses the value index
            compared = ranked
        index = estimates.index(scan.of, scan.labels, ranked)
        keys = tuple(key for key in scan.keys if key.listed is None) or scan.keys[:1]
        find = scan._replace(compared=compared, by_index=index, keys=keys)
        if sought := self._sought(find):
            conditions = {each.condition for each in sought}
            keys = tuple(key for key in keys if key.condition in conditions)
            index = estimates.index(scan.of, scan.labels, sought)
            return find._replace(how="seek", compared=sought, by_index=index, keys=keys)
        if keys and not (self._has_join_index(find) or (index and index.unique)):
            return find._replace(how="hash", by_index=None if find.searches_by_row else index)
        return find._replace(keys=())

    def _most_selective_first(self, scan: Find) -> list[Compared]:
        """Without a sample to tell, prefer a unique key, and then a value that varies by row."""
        estimates, shares = self._estimates, self.selectivities
        if len(scan.compared) < 2 or estimates.is_measured(scan.of, scan.labels):
            return sorted(scan.compared, key=lambda each: (shares[each.condition], not each.needs))
        declared = estimates.declared(scan.labels)

        def rank(each: Compared) -> tuple[bool, bool, bool, bool, float]:
            is_equality, index = each.operator in ("eq", "in"), declared.get(each.property)
            is_key = index is not None and index.unique and len(index.properties) == 1
            return not is_equality, not is_key, not each.needs, not index, shares[each.condition]

        return sorted(scan.compared, key=rank)

    def _has_join_index(self, find: Find) -> bool:
        """Return True if an index lookup for each row should serve the keys of a join.

        A hash join uses all keys, so it replaces an index that leaves some to the filter and is
        known to be unselective.
        """
        if find.by_index is None or not find.searches_by_row:
            return False
        names = find.by_index.properties
        served = dict.fromkeys(each.condition for each in find.compared if each.property in names)
        return (
            all(key.condition in served for key in find.keys)
            or not self._estimates.is_measured(find.of, find.labels)
            or self._estimates.is_selective(find.of, find.labels, self._share(served))
        )

    def _sought(self, find: Find) -> list[Compared]:
        """Return the comparisons of a seek, if there is one.

        The store seeks only nodes, and the items of a list only in a unique index.
        """
        compared, index = find.compared, find.by_index
        key = self._estimates.unique_key(index, compared) if index and index.unique else []
        if any(each.operator == "in" for each in key) and any(each.needs for each in key):
            return sorted(key, key=compared.index) if self._estimates.is_cached else key
        on_cache = self._estimates.is_cached and find.keys and not key
        equal = list({each.property: each for each in compared if each.operator == "eq"}.values())
        if any(each.needs or self._seeks for each in equal) and (on_cache or find.link is None):
            return equal
        return [each for each in compared[:1] if on_cache and each.needs and each.operator == "in"]

    def hinted(self, slot: int, compared: list[Compared]) -> list[Compared] | None:
        """Return the comparisons that a hint leaves to the access path, or None if none applies."""
        for hint in self._pattern.graph.hints:
            if hint.slot == slot and hint.label in self.labels(slot):
                left = [each for each in compared if each.property in hint.properties]
                index = self._estimates.index(self._of(slot), (hint.label,), left)
                if set(index.properties if index else ()) == set(hint.properties):
                    return left
        return None


def _union(
    scan: Find, disjunction: Condition | None, branches: list[tuple[Access, list[Condition]]]
) -> Access:
    finds = tuple((access.find, conditions) for access, conditions in branches)
    return Access(
        Find(
            scan.slot, scan.link, "union", scan.labels, [], branches=finds, disjunction=disjunction
        ),
        sum(access.cost for access, _ in branches),
        sum(access.matches for access, _ in branches),
    )
