"""``apoc.schema``: lists, tests and asserts indexes and constraints, and the values of a key."""

from collections.abc import Hashable, Mapping, Sequence
from functools import partial
from itertools import product
from typing import Final

from cluster_core.common.security.actions import SCHEMA_LISTINGS
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures.arguments import option, present, strings
from cluster_core.cypher.procedures.census import census_of
from cluster_core.cypher.procedures.indexes import constraint_type
from cluster_core.cypher.procedures.signatures import (
    Calls,
    Invocation,
    Pages,
    Records,
    batch_function,
    built_in,
)
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.schema.index_creation import declare
from cluster_core.cypher.semantics.comparison import equivalence_key
from cluster_core.cypher.semantics.sizes import require_room, weight
from cluster_core.cypher.store import Index, Store
from cluster_core.cypher.values import Datum, Kind

__all__ = ["FUNCTIONS", "TABLE"]

_VERBS: Final = {"KEPT": "show", "DROPPED": "drop", "CREATED": "create"}
_STATES: Final = {"ready": "ONLINE", "building": "POPULATING"}
_INDEX: Final = {
    "name": Kind.STRING,
    "label": Kind.STRING,
    "properties": Kind.LIST,
    "status": Kind.STRING,
    "type": Kind.STRING,
    "populationProgress": Kind.FLOAT,
    "size": Kind.INTEGER,
    "valuesSelectivity": Kind.FLOAT,
    "failure": Kind.STRING,
    "userDescription": Kind.STRING,
}


async def _nodes(call: Invocation, config: Datum) -> Pages:
    """Size and selectivity are the optimizer's estimates. A unique key also has an index row."""
    included, excluded = (
        set(strings(option(config, name, Kind.LIST, []), name))
        for name in ("labels", "excludeLabels")
    )
    indexes = [
        index
        for index in await call.store.indexes()
        if index.label and not index.for_relationships
        if index.label not in excluded and (index.label in included or not included)
    ]
    indexes.sort(key=lambda index: (index.label, index.properties, index.name))
    yield [_record(it, "", constraint_type(it), 0.0, 0, 0.0) for it in indexes if it.is_constraint]
    for it in indexes:
        if it.unique or not it.is_constraint:
            nodes = (await call.store.graph_stats([it.label], [])).nodes[it.label]
            per_value = 1.0 if it.unique else min(map(nodes.per_value, it.properties))
            state, kind = _STATES.get(it.state, "FAILED"), "RANGE" if it.unique else it.kind.upper()
            estimates = round(nodes.count), 1 / max(per_value, 1.0)
            yield [_record(it, state, kind, it.population_percent, *estimates)]


def _record(index: Index, status: str, kind: str, *figures: float) -> list[Datum]:
    name = f":{index.label}({','.join(index.properties)})"
    failure = index.failure if status == "FAILED" else "NO FAILURE"
    description = f"{kind} {index.name} on {name}"
    return [name, index.label, list(index.properties), status, kind, *figures, failure, description]


async def _indexed_keys(call: Invocation, label: str, key: str) -> dict[str, list[str]]:
    keys_by_label: dict[str, list[str]] = {}
    for index in await call.store.indexes():
        for name, indexed in product(index.labels, index.properties):
            if not index.for_relationships and label in ("", name) and key in ("", indexed):
                keys_by_label.setdefault(name, []).append(indexed)
    return keys_by_label


async def _distinct(call: Invocation, label: Datum, key: Datum) -> Records:
    """An empty label or key stands for all that have an index."""
    is_open = "" in (present(label, "label"), key)
    keys_by_label = await _indexed_keys(call, label, key) if is_open else {label: [key]}
    values: dict[Hashable, Datum] = {}
    size = 0

    async def add(keys: Sequence[str], page: Sequence[Mapping[str, Datum]]) -> None:
        nonlocal size
        for value in [it for node in page for it in map(node.get, keys) if it is not None]:
            await call.spend((own := weight(value)) // 48 + 1)
            if (same := equivalence_key(value)) not in values:
                values[same] = value
                require_room(size := size + own)
                call.keep(2 * own)

    async with census_of(call, keys_by_label) as census:
        for name, keys in sorted(keys_by_label.items()):
            await census.read_properties(name, tuple(keys), partial(add, keys))
    return [[list(values.values())]]


async def _exist(
    for_relationships: bool, constraint: bool, call: Invocation, calls: Calls
) -> list[Datum]:
    """A unique key counts as an index too."""
    declared = {
        (label, index.properties)
        for index in await call.store.indexes()
        if index.for_relationships == for_relationships
        and (index.is_constraint if constraint else index.unique or not index.is_constraint)
        for label in index.labels
    }
    found = []
    for label, keys in calls:
        found.append((label, tuple(strings(keys, "propertyName"))) in declared)
        await call.spend(2 + len(keys or ()) // 8)
    return found


def _asserted(given: Datum, *, unique: bool) -> list[Index]:
    """A constraint on a list of keys is a node key."""
    wanted = []
    for label, entries in (given or {}).items():
        if type(entries) is not list or not {str, list}.issuperset(map(type, entries)):
            raise type_error(f"`{label}` must have a list of keys, or of lists of keys")
        for entry in entries:
            if not (keys := tuple(strings(entry, label)) if type(entry) is list else (entry,)):
                raise argument_error(f"`{label}` has an empty list of keys")
            kind = "range" if not unique else "key" if type(entry) is list else "unique"
            wanted.append(Index(label, keys, unique, kind=kind))
    return wanted


def _subject(index: Index) -> tuple[bool, str, tuple[str, ...]]:
    return index.is_constraint, index.label, index.properties


def _authorize(store: Store, actions: list[tuple[Index, str]]) -> None:
    """Check all changes before the first. Only a denial forbids reporting what is kept."""
    needed = {
        f"{_VERBS[action]}_{'constraint' if index.is_constraint else 'index'}"
        for index, action in actions
    }
    principal, database = store.client().principal, store.deployment().database
    needed -= {listing for listing in SCHEMA_LISTINGS if not principal.is_denied(listing, database)}
    store.authorize(Requirements.of(needed))


async def _assert(call: Invocation, indexes: Datum, constraints: Datum, drops: Datum) -> Records:
    """Drop before creating, so that a constraint can take the place of an index."""
    store = call.store
    listed = _asserted(indexes, unique=False) + _asserted(constraints, unique=True)
    wanted = {_subject(index): index for index in listed}
    existing = [index for index in await store.indexes() if index.label]
    declared = set(map(_subject, existing))
    kept = {
        index.id
        for index in existing
        if not drops or _subject(index) in wanted or index.expires_after_ms is not None
    }
    actions = [(index, "KEPT" if index.id in kept else "DROPPED") for index in existing]
    actions += [(wanted[subject], "CREATED") for subject in wanted if subject not in declared]
    _authorize(store, actions)
    for index, action in actions:
        if action == "DROPPED":
            await store.drop_index(index, may_be_gone=True)
        elif action == "CREATED":
            await declare(index, store, may_appear=True)
    actions.sort(key=lambda pair: pair[0].is_constraint)
    return [
        [
            index.label,
            None if index.properties[1:] else index.properties[0],
            [*index.properties],
            index.unique,
            action,
        ]
        for index, action in actions
    ]


FUNCTIONS: Final = tuple(
    batch_function(
        f"apoc.schema.{element}.{noun}Exists",
        {argument: Kind.STRING, "propertyName": Kind.LIST},
        Kind.BOOLEAN,
        partial(_exist, element == "relationship", noun == "constraint"),
        f"Tests whether {element}s have {article} {noun} on exactly these properties.",
        also_needs=[f"show_{noun}"],
    )
    for element, argument in (("node", "labelName"), ("relationship", "type"))
    for article, noun in (("an", "index"), ("a", "constraint"))
)

TABLE: Final = (
    built_in(
        "apoc.schema.assert",
        {"indexes": Kind.MAP, "constraints": Kind.MAP, "dropExisting": Kind.BOOLEAN},
        {
            "label": Kind.ANY,
            "key": Kind.STRING,
            "keys": Kind.LIST,
            "unique": Kind.BOOLEAN,
            "action": Kind.STRING,
        },
        _assert,
        "Creates the given indexes and constraints, and by default drops the others.",
        True,
        writes=True,
        privilege="create_index",
    ),
    built_in(
        "apoc.schema.nodes",
        {"config": Kind.MAP},
        _INDEX,
        _nodes,
        "Lists the indexes and constraints of nodes.",
        {},
        also_needs=SCHEMA_LISTINGS,
    ),
    built_in(
        "apoc.schema.properties.distinct",
        {"label": Kind.STRING, "key": Kind.STRING},
        {"value": Kind.LIST},
        _distinct,
        "Returns the distinct values of a property among the nodes with a label.",
    ),
)
