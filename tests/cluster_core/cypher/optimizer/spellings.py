"""Composes equivalent spellings of a test for one key, on the graph of ``forum.py``.

Each wrapper keeps the rows for which a condition is true, so they nest in any order.
"""

from tests.oracle.cases import Statement

PARAMETERS = {"yes": True, "no": False, "none": None, "blank": " ", "mode": "ID", "empty": []}

_COMPARISONS = (
    "a.@ = $value",
    "$value = a['@']",
    "a[$name] = $value",
    "a.@ IN [$value]",
    "a.@ = $filter.@",
    "a.@ = coalesce($none, $value)",
    "a.@ = CASE WHEN $yes THEN $value ELSE a.@ END",
    "NOT a.@ <> $value",
    "all(p IN keys($filter) WHERE a[p] = $filter[p])",
    "all(f IN $maps WHERE a[f.key] = f.value)",
    "any(f IN $pairs WHERE a[f[0]] = f[1])",
    "any(p IN [$name] WHERE a[p] = $value)",
    "none(n IN [a] WHERE n.@ <> $value)",
)
_WRAPPERS = (
    "NOT (NOT (@))",
    "(@) = true",
    "(@) <> $no",
    "coalesce(@, false)",
    "$no OR (@)",
    "$none OR (@)",
    "($none IS NULL OR a.rank = 99) AND (@)",
    "NOT ($no OR NOT (@))",
    "trim($blank) <> '' OR (@)",
    "size($empty) > 0 OR (@)",
    "CASE WHEN @ THEN true ELSE false END",
    "CASE WHEN $yes THEN @ ELSE true END",
    "CASE toLower($mode) WHEN 'all' THEN true WHEN 'id' THEN @ END",
)
_PLACES = (
    "MATCH (a:User) WHERE @",
    "MATCH (a:User WHERE @)",
    "MATCH (a:User) WITH a WHERE @",
    "MATCH (a:User)-[:FOLLOWS]->(b) WHERE @",
    "MATCH (b:User) WHERE EXISTS { (b)-[:FOLLOWS]->(a:User) WHERE @ } WITH b AS a",
)
_KEYS = (("id", 2), ("id", 7), ("name", "N3"))
_AWKWARD = ("mixed", 1), ("score", None), ("score", float("nan")), ("nan", float("nan")), ("nan", 1)
_NEGATIONS = ("@", "NOT (@)", "(@) IS NULL", "NOT (@) OR a.rank = 1", "coalesce(@, true)")
_ORDERS = ("a.@ < $value", "NOT a.@ >= $value", "$value <= a[$name]")


def _wrapped(chance, condition):
    for wrapper in chance.choices(_WRAPPERS, k=chance.randint(1, 3)):
        condition = wrapper.replace("@", condition)
    return condition


def _statement(place, condition, name, value):
    text = f"{place.replace('@', condition)} RETURN a.id"
    given = {**PARAMETERS, "name": name, "value": value, "filter": {name: value}}
    given |= {"maps": [{"key": name, "value": value}], "pairs": [[name, value]]}
    return Statement(text, {key: value for key, value in given.items() if f"${key}" in text})


def keyed_pair(chance):
    """Return a plain lookup by key, and a disguised one."""
    place, (name, value) = chance.choice(_PLACES), chance.choice(_KEYS)
    disguised = _wrapped(chance, chance.choice(_COMPARISONS).replace("@", name))
    plain = _COMPARISONS[0].replace("@", name)
    return tuple(_statement(place, condition, name, value) for condition in (plain, disguised))


def awkward(chance):
    """Return a statement in which null, NaN or mixed types decide, also under a negation."""
    name, value = chance.choice(_AWKWARD)
    comparison = chance.choice(_COMPARISONS + _ORDERS).replace("@", name)
    condition = chance.choice(_NEGATIONS).replace("@", _wrapped(chance, comparison))
    place = chance.choice(_PLACES)
    if name == "nan":
        place = "UNWIND [0.0 / 0.0, 1, 2.0, null] AS x WITH {nan: x, id: toString(x)} AS a WHERE @"
    return _statement(place, condition, name, value)
