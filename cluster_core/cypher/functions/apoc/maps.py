"""``apoc.map``: functions that build, read and change maps."""

from collections.abc import Iterator
from functools import partial
from itertools import chain, repeat
from types import NoneType
from typing import Final

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.functions.apoc.declaration import apoc, entries_of, items_of, to_boolean
from cluster_core.cypher.functions.signatures import Meter
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.semantics.comparison import equivalence_key, equivalence_keys
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, require_room
from cluster_core.cypher.values import Datum, Element, Kind, kind_of
from cluster_core.graph.model.temporal import Temporal

__all__ = ["TABLE"]

_Map = dict[str, Datum]
_List = list[Datum]
_KEY_KINDS: Final = Kind.STRING | Kind.NUMBER | Kind.BOOLEAN | Kind.TEMPORAL | Kind.UUID


def _key(value: Datum) -> str:
    if type(value) is str:
        return value
    if value is None or not kind_of(value) & _KEY_KINDS:
        raise type_error(f"{'null' if value is None else kind_of(value)} cannot be a key")
    return str(value) if isinstance(value, Temporal) else text_of(value)


def _from_lists(keys: _List | None, values: _List | None) -> _Map:
    if len(keys or ()) != len(values or ()):
        raise argument_error("the lists of keys and values must have the same length")
    return dict(zip(map(_key, keys or ()), values or (), strict=True))


def _from_pairs(pairs: _List | None) -> _Map:
    keyed = (pair for pair in items_of(pairs, list) if pair and pair[0] is not None)
    return {_key(pair[0]): pair[1] if len(pair) > 1 else None for pair in keyed}


def _from_values(values: _List | None) -> _Map:
    items = values or []
    if len(items) % 2:
        raise argument_error("the list must have a value for each key")
    pairs = zip(items[::2], items[1::2], strict=True)
    return {_key(key): value for key, value in pairs if key is not None}


def _merged(*maps: Datum) -> _Map:
    merged: _Map = {}
    for given in maps:
        merged |= entries_of(given)
    return merged


def _set_key(given: Datum, key: str | None, value: Datum) -> _Map:
    return entries_of(given) | ({} if key is None else {key: value})


def _merge_list(meter: Meter, maps: _List | None) -> _Map:
    meter.charge(sum(len(entries_of(it)) for it in maps or ()) // 8)
    return _merged(*maps or ())


def _remove_keys(given: Datum, keys: _List, config: Datum = None) -> _Map:
    removed = set(items_of(keys, str, NoneType))
    kept = entries_of(given).copy()
    for key in removed:
        kept.pop(key, None)
    is_recursive = config is not None and to_boolean(entries_of(config).get("recursive"))
    return _pruned(kept, removed) if is_recursive else kept


def _pruned(entries: _Map, removed: set[str]) -> _Map:
    """Remove keys at every depth. Maps and lists that are or become empty are dropped too."""
    kept: _Map = {}
    for key, value in entries.items():
        inner = _pruned(value, removed) if type(value) is dict else value
        if type(value) is list:
            items = (_pruned(it, removed) if type(it) is dict else it for it in value)
            inner = [it for it in items if it != {}]
        if key not in removed and not (type(value) in (list, dict) and not inner):
            kept[key] = inner
    return kept


def _clean(given: Datum, keys: _List, values: _List) -> _Map:
    """A string among ``values`` also removes the number or boolean that it spells."""
    unwanted = {None, *equivalence_keys(values)}
    has_texts = str in map(type, values)
    return {
        key: value
        for key, value in _remove_keys(given, keys).items()
        if equivalence_key(value) not in unwanted
        and not (has_texts and type(value) in (int, float, bool) and text_of(value) in unwanted)
    }


def _get(given: Datum, key: Datum, default: Datum = None, fail: Datum = True) -> Datum:
    entries = entries_of(given)
    if fail and default is None and key not in entries:
        name = "null" if key is None else key[:100]
        raise argument_error(f"the map has no key `{name}`, and there is no default")
    return entries.get(key, default)


def _mget(given: Datum, keys: Datum, defaults: Datum = None, fail: Datum = True) -> _List:
    entries, padded = entries_of(given), chain(defaults or (), repeat(None))
    return list(map(_get, repeat(entries), items_of(keys, str, NoneType), padded, repeat(fail)))


def _submap(given: Datum, keys: Datum, defaults: Datum = None, fail: Datum = True) -> _Map:
    return _from_lists(keys, _mget(given, keys, defaults, fail))


def _values(given: Datum, keys: Datum = None, add_nulls: bool = False) -> _List | None:
    if given is None and keys:
        return None
    entries, names = entries_of(given), items_of(keys, str, NoneType)
    return [entries.get(name) for name in names if add_nulls or name in entries]


def _groups(items: _List, key: Datum) -> dict[str, _List]:
    """Items without the key are skipped, and so are those that have no keys at all."""
    groups: dict[str, _List] = {}
    size = 0
    for item in items:
        if isinstance(item, (dict, Element)) and (value := entries_of(item).get(key)) is not None:
            require_room(size := size + len(name := _key(value)))
            groups.setdefault(name, []).append(item)
    return groups


def _leaves(meter: Meter, entries: _Map, prefix: str, by: str) -> Iterator[tuple[str, Datum]]:
    for key, value in entries.items():
        meter.charge((len(prefix) + len(by)) // 512)
        if type(value) is dict:
            require_room(len(prefix) + len(key) + len(by))
            yield from _leaves(meter, value, prefix + key + by, by)
        else:
            yield prefix + key, value


def _flatten(meter: Meter, given: Datum, delimiter: str | None = None) -> _Map:
    flat, size = {}, 0
    delimiter = "." if delimiter is None else delimiter
    for key, value in _leaves(meter, entries_of(given), "", delimiter):
        require_room(size := size + ITEM_BYTES + len(key))
        flat[key] = value
    return flat


def _sorted_properties(given: Datum, ignore_case: bool = True) -> _List:
    entries = entries_of(given)
    names = sorted(entries, key=str.lower if ignore_case else None)
    return [[name, entries[name]] for name in names]


_with_null: Final = partial(apoc, takes_null=True)

TABLE: Final = (
    _with_null("map.fromPairs(pairs LIST) MAP", _from_pairs, "Builds a map from pairs."),
    _with_null("map.fromLists(keys LIST, values LIST) MAP", _from_lists, "Zips keys and values."),
    _with_null("map.fromValues(values LIST) MAP", _from_values, "Reads keys and values in turn."),
    _with_null("map.merge(map1 MAP, map2 MAP) MAP", _merged, "Merges two maps; the last wins."),
    _with_null(
        "map.mergeList(maps LIST) MAP", _merge_list, "Merges maps; the last wins.", is_metered=True
    ),
    *(
        _with_null(
            f"map.{name}(map MAP, key STRING, value ANY) MAP",
            _set_key,
            "Adds or replaces an entry.",
        )
        for name in ("setKey", "setEntry")
    ),
    _with_null(
        "map.setPairs(map MAP, pairs LIST) MAP",
        lambda given, pairs: _merged(given, _from_pairs(pairs)),
        "Adds or replaces entries, from pairs.",
    ),
    _with_null(
        "map.setLists(map MAP, keys LIST, values LIST) MAP",
        lambda given, keys, values: _merged(given, _from_lists(keys, values)),
        "Adds or replaces entries, from two lists.",
    ),
    _with_null(
        "map.setValues(map MAP, pairs LIST) MAP",
        lambda given, values: _merged(given, _from_values(values)),
        "Adds or replaces entries, from keys and values in turn.",
    ),
    apoc(
        "map.removeKey(map MAP, key STRING|NULL, config MAP|NULL?) MAP",
        lambda given, key, config=None: _remove_keys(given, [key], config),
        "Removes an entry.",
    ),
    apoc(
        "map.removeKeys(map MAP, keys LIST, config MAP|NULL?) MAP", _remove_keys, "Removes entries."
    ),
    apoc(
        "map.clean(map MAP, keys LIST, values LIST) MAP",
        _clean,
        "Removes the entries with these keys or values, and nulls.",
    ),
    _with_null(
        "map.get(map MAP, key STRING, value ANY?, fail BOOLEAN?) ANY",
        _get,
        "Returns the value of a key, or a default.",
        is_constant_time=True,
    ),
    apoc(
        "map.mget(map MAP, keys LIST, values LIST|NULL?, fail BOOLEAN|NULL?) LIST",
        _mget,
        "Returns the values of keys, or defaults.",
    ),
    apoc(
        "map.submap(map MAP, keys LIST, values LIST|NULL?, fail BOOLEAN|NULL?) MAP",
        _submap,
        "Returns the entries of keys, or defaults.",
    ),
    apoc(
        "map.values(map MAP|NULL, keys LIST|NULL?, addNullsForMissing BOOLEAN?) LIST",
        _values,
        "Returns the values of the given keys.",
    ),
    apoc(
        "map.groupBy(values LIST, key STRING|NULL) MAP",
        lambda items, key: {name: it[-1] for name, it in _groups(items, key).items()},
        "Maps each value of a key to the last item that has it.",
    ),
    apoc(
        "map.groupByMulti(values LIST, key STRING|NULL) MAP",
        _groups,
        "Maps each value of a key to the items that have it.",
    ),
    apoc(
        "map.flatten(map MAP, delimiter STRING|NULL?) MAP",
        _flatten,
        "Unnests maps, and joins their keys.",
        is_metered=True,
    ),
    apoc(
        "map.sortedProperties(map MAP, ignoreCase BOOLEAN?) LIST",
        _sorted_properties,
        "Returns the entries as pairs, sorted by key.",
    ),
)
