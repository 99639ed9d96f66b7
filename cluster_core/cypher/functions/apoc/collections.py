"""``apoc.coll``: list functions.

Items are the same if ``DISTINCT`` would merge them, but a search for null finds nothing. A set
operation with a null list returns the other list as it is.
"""

import math
from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from functools import partial
from itertools import accumulate, chain, compress, repeat
from operator import ne, not_
from typing import Final

from cluster_core.common.floats import plain_sum
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.functions.apoc.declaration import apoc, entries_of, items_of
from cluster_core.cypher.functions.signatures import FunctionContext, Meter
from cluster_core.cypher.semantics.arithmetic import add, integer, text_of
from cluster_core.cypher.semantics.comparison import (
    equivalence_key,
    equivalence_keys,
    greater,
    less,
    sort_key,
    sort_key_for,
)
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, require_room, weight
from cluster_core.cypher.values import Datum, Kind, kind_of
from cluster_core.graph.model.temporal import Temporal
from cluster_core.graph.model.values import INT_MAX, INT_MIN

__all__ = ["TABLE", "distinct"]

_List = list[Datum]
_SORT_WORK: Final = 2
"""Microseconds to sort, per item and key."""
_PRINTABLE: Final = Kind.STRING | Kind.NUMBER | Kind.BOOLEAN | Kind.TEMPORAL | Kind.UUID


def _keys(items: _List | None) -> Sequence[Hashable]:
    return equivalence_keys(items or ())


def distinct(items: _List) -> _List:
    """Return the first of each group of equivalent items."""
    if (keys := equivalence_keys(items)) is items:
        return list(dict.fromkeys(items))
    first: dict[Hashable, Datum] = {}
    for key, item in zip(keys, items, strict=True):
        first.setdefault(key, item)
    return list(first.values())


def _selected(items: _List | None, others: _List | None, *, inside: bool) -> _List:
    found = map(set(_keys(others)).__contains__, _keys(items))
    return list(compress(items or (), found if inside else map(not_, found)))


def _concatenated(first: _List | None, second: _List | None) -> _List | None:
    return second if first is None else first + (second or [])


def _union(first: _List | None, second: _List | None) -> _List | None:
    if first is None or second is None:
        return _concatenated(first, second)
    return distinct(first + second)


def _subtract(first: _List | None, second: _List | None) -> _List | None:
    if first is None or second is None:
        return first
    return distinct(_selected(first, second, inside=False))


def _disjunction(first: _List | None, second: _List | None) -> _List | None:
    return _concatenated(_subtract(first, second), _subtract(second, first))


def _index_of(items: _List | None, value: Datum) -> int:
    keys, key = _keys(items), equivalence_key(value)
    return keys.index(key) if value is not None and key in keys else -1


def _contains(meter: Meter, items: _List | None, value: Datum) -> bool:
    members = meter.members_of(items or [], _contains)
    return value is not None and equivalence_key(value) in (
        members.keys if members else _keys(items)
    )


def _contains_all(items: _List | None, values: _List | None) -> bool:
    if not items or values is None:
        return False
    return (set(_keys(items)) - {None}).issuperset(_keys(values))


def _is_permutation(first: _List | None, second: _List | None) -> bool:
    return (first is None) == (second is None) and Counter(_keys(first)) == Counter(_keys(second))


def _duplicates(items: _List | None) -> _List:
    """They are in the order of their second occurrence."""
    counts: dict[Hashable, int] = {}
    repeated = []
    for key, item in zip(_keys(items), items or (), strict=True):
        count = counts[key] = counts.get(key, 0) + 1
        if count == 2:
            repeated.append(item)
    return repeated


def _without_repeats(items: _List) -> _List:
    keys = _keys(items)
    return list(compress(items, map(ne, keys, chain([None], keys))))


def _frequencies(items: _List | None) -> list[tuple[Datum, int]]:
    return list(zip(distinct(items or []), Counter(_keys(items)).values(), strict=True))


def _frequency_map(meter: Meter, items: _List | None) -> dict[str, int]:
    counts: dict[str, int] = {}
    for item in items or ():
        key = item if type(item) is str else _spelled(meter, item)
        counts[key] = counts.get(key, 0) + 1
    return counts


def _spelled(meter: Meter, item: Datum) -> str:
    if item is not None and not kind_of(item) & _PRINTABLE:
        raise type_error(f"{kind_of(item)} cannot be a key")
    meter.charge(5 if isinstance(item, Temporal) else 0)
    return "NO_VALUE" if item is None else text_of(item)


def _sum(items: _List) -> float | None:
    return plain_sum(items_of(items, int, float)) if items else None


def _running_total(items: _List) -> _List | None:
    """A total that is a whole number is an integer."""
    totals = accumulate(items_of(items, int, float), add)
    return [int(it) if INT_MIN <= it <= INT_MAX and it % 1 == 0 else it for it in totals] or None


def _sum_longs(items: _List) -> int:
    if not all(map(math.isfinite, items_of(items, int, float))):
        raise argument_error("infinity and NaN cannot be converted to an integer")
    return integer(sum(map(int, items)))


def _extreme(beats: Callable[[Datum, Datum], bool | None], items: _List) -> Datum:
    """Of two items that cannot be compared, the earlier one stays."""
    if sort_key_for(items) is None:
        return min(items) if beats is less else max(items)
    best = None
    for item in items:
        if best is None or beats(item, best):
            best = item
    return best


def _sort(meter: Meter, items: _List | None) -> _List:
    meter.charge(_SORT_WORK * len(items or ()))
    return sorted(items or (), key=sort_key_for(items or ()))


def _sort_multi(
    meter: Meter, items: _List | None, fields: Datum = None, limit: Datum = -1, skip: Datum = 0
) -> _List:
    """A field sorts in descending order, unless ``^`` precedes it. A missing value is least."""
    ordered = list(items or ())
    for field in reversed(items_of(fields, str)):
        name = field.removeprefix("^")
        values = [entries_of(it).get(name) for it in ordered]
        meter.charge(_SORT_WORK * weight(values) // ITEM_BYTES)
        keys: _List = values
        if sort_key_for(values) is not None:
            keys = [() if value is None else sort_key(value) for value in values]
        places = sorted(range(len(keys)), key=keys.__getitem__, reverse=name == field)
        ordered = [ordered[place] for place in places]
    rest = ordered[max(skip or 0, 0) :]
    return rest if limit is None or limit < 0 else rest[:limit]


def _sort_by(meter: Meter, items: _List | None, field: str | None) -> _List:
    return _sort_multi(meter, items, [field] if items else [])


def _flatten(items: _List | None, recursive: bool | None = False) -> _List:
    flat: _List = []
    for item in items or ():
        if type(item) is not list:
            flat.append(item)
        else:
            flat += _flatten(item, recursive) if recursive else item
    return flat


def _partition(items: _List | None, size: int) -> _List:
    if not items:
        return []
    if size < 1:
        raise argument_error("the size of a partition must be at least 1", "NumberOutOfRange")
    return [items[begin : begin + size] for begin in range(0, len(items), size)]


def _zip(first: _List, second: _List) -> _List:
    if not second:
        return []
    require_room(6 * ITEM_BYTES * len(first))
    return [[one, other] for one, other in zip(first, chain(second, repeat(None)), strict=False)]


def _set(items: _List | None, index: int | None, value: Datum) -> _List | None:
    if items is None or index is None or value is None or not 0 <= index < len(items):
        return items
    return [*items[:index], value, *items[index + 1 :]]


def _insert_all(items: _List | None, index: int | None, values: _List | None) -> _List | None:
    if items is None or index is None or not values or not 0 <= index <= len(items):
        return items
    return [*items[:index], *values, *items[index:]]


def _remove(items: _List, index: int, length: int = 1) -> _List:
    return items if index < 0 or length < 1 else items[:index] + items[index + length :]


def _fill(item: Datum, count: int) -> _List:
    require_room(weight(item) * count)
    return [item] * count


def _shuffle(context: FunctionContext, items: _List | None) -> _List:
    shuffled = list(items or ())
    for last in range(len(shuffled) - 1, 0, -1):
        other = context.random.randrange(0, last + 1)
        shuffled[last], shuffled[other] = shuffled[other], shuffled[last]
    return shuffled


_with_null: Final = partial(apoc, takes_null=True)
_sorting: Final = partial(apoc, takes_null=True, is_metered=True)
_random: Final = partial(apoc, needs_context=True, random=True)

TABLE: Final = (
    apoc("coll.sum(coll LIST) FLOAT", _sum, "Adds numbers as floats."),
    apoc("coll.sumLongs(coll LIST) INTEGER", _sum_longs, "Adds numbers as integers."),
    apoc(
        "coll.avg(coll LIST) FLOAT",
        lambda items: (_sum(items) or 0.0) / len(items) if items else None,
        "Returns the mean of numbers.",
    ),
    apoc("coll.min(coll LIST) ANY", partial(_extreme, less), "Returns the least item."),
    apoc("coll.max(coll LIST) ANY", partial(_extreme, greater), "Returns the greatest item."),
    apoc("coll.runningTotal(coll LIST) LIST", _running_total, "Returns the sum up to each item."),
    apoc("coll.toSet(coll LIST) LIST", distinct, "Removes duplicates."),
    _with_null("coll.union(list1 LIST, list2 LIST) LIST", _union, "Joins without duplicates."),
    _with_null("coll.unionAll(list1 LIST, list2 LIST) LIST", _concatenated, "Joins two lists."),
    _with_null(
        "coll.intersection(list1 LIST, list2 LIST) LIST",
        lambda first, second: distinct(_selected(first, second, inside=True)),
        "Returns the distinct items that are in both lists.",
    ),
    _with_null(
        "coll.subtract(list1 LIST, list2 LIST) LIST",
        _subtract,
        "Returns the distinct items that are only in the first list.",
    ),
    _with_null(
        "coll.removeAll(list1 LIST, list2 LIST) LIST",
        lambda first, second: first and _selected(first, second, inside=False),
        "Removes the items of the second list from the first.",
    ),
    _with_null(
        "coll.disjunction(list1 LIST, list2 LIST) LIST",
        _disjunction,
        "Returns the distinct items that are in only one of the lists.",
    ),
    _with_null(
        "coll.contains(coll LIST, value ANY) BOOLEAN",
        _contains,
        "Tests for an item.",
        is_metered=True,
    ),
    _with_null(
        "coll.containsAll(coll1 LIST, coll2 LIST) BOOLEAN",
        _contains_all,
        "Tests for several items.",
    ),
    _with_null(
        "coll.containsDuplicates(coll LIST) BOOLEAN",
        lambda items: len(set(_keys(items))) < len(items or ()),
        "Tests for an item that occurs twice.",
    ),
    _with_null(
        "coll.isEqualCollection(coll LIST, values LIST) BOOLEAN",
        _is_permutation,
        "Tests for the same items in any order.",
    ),
    _with_null("coll.indexOf(coll LIST, value ANY) INTEGER", _index_of, "Finds an item, or -1."),
    _with_null(
        "coll.occurrences(coll LIST, item ANY) INTEGER",
        lambda items, item: 0 if item is None else _keys(items).count(equivalence_key(item)),
        "Counts an item.",
    ),
    _with_null(
        "coll.duplicates(coll LIST) LIST",
        _duplicates,
        "Returns the items that occur more than once.",
    ),
    _with_null(
        "coll.frequencies(coll LIST) LIST",
        lambda items: [{"item": it, "count": n} for it, n in _frequencies(items)],
        "Returns each distinct item with its count.",
    ),
    _with_null(
        "coll.frequenciesAsMap(coll LIST) MAP",
        _frequency_map,
        "Maps items to counts.",
        is_metered=True,
    ),
    apoc(
        "coll.dropDuplicateNeighbors(list LIST) LIST",
        _without_repeats,
        "Keeps the first item of each run of duplicates.",
    ),
    _sorting("coll.sort(coll LIST) LIST", _sort, "Sorts in ascending order."),
    _sorting("coll.sortMaps(list LIST, prop STRING) LIST", _sort_by, "Sorts maps by a key."),
    _sorting("coll.sortNodes(coll LIST, prop STRING) LIST", _sort_by, "Sorts nodes by a property."),
    _sorting(
        "coll.sortMulti(coll LIST, orderFields LIST?, limit INTEGER?, skip INTEGER?) LIST",
        _sort_multi,
        "Sorts maps by several keys.",
    ),
    _with_null("coll.flatten(coll LIST, recursive BOOLEAN?) LIST", _flatten, "Unnests lists."),
    apoc(
        "coll.partition(coll LIST|NULL, batchSize INTEGER) LIST", _partition, "Cuts into sublists."
    ),
    apoc("coll.zip(list1 LIST, list2 LIST) LIST", _zip, "Pairs the items of two lists."),
    apoc(
        "coll.pairs(list LIST) LIST",
        lambda items: _zip(items, items[1:]),
        "Pairs each item with the next, and the last with null.",
    ),
    apoc(
        "coll.pairsMin(list LIST) LIST",
        lambda items: _zip(items[:-1], items[1:]),
        "Pairs each item but the last with the next.",
    ),
    _with_null("coll.set(coll LIST, index INTEGER, value ANY) LIST", _set, "Replaces an item."),
    _with_null(
        "coll.insert(coll LIST, index INTEGER, value ANY) LIST",
        lambda items, index, value: _insert_all(items, index, None if value is None else [value]),
        "Inserts an item.",
    ),
    _with_null(
        "coll.insertAll(coll LIST, index INTEGER, values LIST) LIST", _insert_all, "Inserts items."
    ),
    apoc("coll.remove(coll LIST, index INTEGER, length INTEGER?) LIST", _remove, "Removes items."),
    apoc("coll.fill(item ANY|NULL, count INTEGER) LIST", _fill, "Repeats an item."),
    _random("coll.shuffle(coll LIST|NULL) LIST", _shuffle, "Returns the items in a random order."),
    _random(
        "coll.randomItem(coll LIST) ANY",
        lambda context, items: items[context.random.randrange(0, len(items))] if items else None,
        "Returns a random item.",
    ),
)
