"""Property constraints: existence and type rules, which each entity satisfies on its own.

A constraint is an :class:`IndexDefinition` of the kind exists, type or key, and has the life cycle
of an index. A key is a unique index whose properties must also exist. The leader checks the final
version of each entity that a transaction writes, so intermediate states may violate a rule.

**Invariant.** A partition that has logged READY holds no violating entity. Writes evaluated after
its BUILDING entry are checked, and all earlier ones are validated before READY is logged
(``catalog/schema/partition_indexes.py``).
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Final

from cluster_core.common.types import Digest, Name, id_of
from cluster_core.errors import ConstraintViolated
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    has_rule,
    properties_of,
)
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import (
    EDGE,
    record_entity,
    record_kind,
    record_labels,
    record_properties,
)
from cluster_core.graph.model.temporal import DateTime, LocalDateTime, LocalTime, Time
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.vectors import VectorValue, vector_type_name

__all__ = [
    "PROPERTY_TYPE_CHARACTERS_MAX",
    "Constraints",
    "check_record",
    "constraints_by_label",
    "is_satisfied",
    "violation",
    "violations_of",
]

PROPERTY_TYPE_CHARACTERS_MAX: Final = 1 << 10
"""A standby accepts no longer type. Only a union of many vector types reaches it."""

Constraints = Mapping[str, tuple[IndexDefinition, ...]]
"""The property constraints on each label or relationship type."""

_TYPE_NAMES: Final[dict[type, str]] = {
    bool: "BOOLEAN",
    str: "STRING",
    int: "INTEGER",
    LocalTime: "LOCAL TIME",
    Time: "ZONED TIME",
    LocalDateTime: "LOCAL DATETIME",
    DateTime: "ZONED DATETIME",
    UuidValue: "UUID",
    type(None): "NULL",
}
"""Any other type, such as FLOAT, DATE or POINT, is named as its class is."""

_EMPTY_LIST: Final = "LIST<NOTHING>"


def constraints_by_label(definitions: Iterable[IndexDefinition]) -> Constraints:
    """Return the property constraints that writes must satisfy: those BUILDING or READY."""
    by_label: dict[str, list[IndexDefinition]] = {}
    for one in sorted(definitions, key=lambda one: one.id):
        if has_rule(one) and one.state < IndexState.DROPPING:
            by_label.setdefault(one.label, []).append(one)
    return {label: tuple(found) for label, found in by_label.items()}


def check_record(constraints: Constraints, name: Name, record: bytes) -> None:
    """Raise ConstraintViolated if the live ``record`` violates one of ``constraints``."""
    for _, error in violations_of(constraints, name, record):
        raise error


def violations_of(
    constraints: Constraints, name: Name, record: bytes
) -> Iterator[tuple[int, ConstraintViolated]]:
    """Yield the id and the error of each constraint that the live ``record`` violates.

    The properties are decoded only if a constraint is on one of the record's labels.
    """
    is_edge = record_kind(record) == EDGE
    applicable = [
        one
        for label in record_labels(record)
        for one in constraints.get(label, ())
        if one.for_relationships == is_edge
    ]
    names = (name for constraint in applicable for name in properties_of(constraint))
    properties = record_properties(record, names) if applicable else {}
    for one in applicable:
        if not is_satisfied(one, properties):
            yield one.id, violation(one, record_entity(id_of(name), record), properties)


def is_satisfied(constraint: IndexDefinition, properties: Mapping[str, Value]) -> bool:
    """Return True if an entity to which ``constraint`` applies may have ``properties``."""
    if constraint.kind == "type":
        value = properties.get(constraint.property)
        return value is None or _type_name(value) in _allowed_types(constraint.property_type)
    return all(properties.get(name) is not None for name in properties_of(constraint))


def violation(
    constraint: IndexDefinition, entity: Digest, properties: Mapping[str, Value]
) -> ConstraintViolated:
    """Build the error for ``entity``. Programs match these words, which are therefore Neo4j's."""
    cid, label, names = cid_text(entity), constraint.label, properties_of(constraint)
    subject = f"Node({cid}) with label"
    if constraint.for_relationships:
        subject = f"Relationship({cid}) with type"
    quoted = ", ".join(f"`{name}`" for name in names)
    if constraint.kind == "type":
        actual = _type_name(properties[constraint.property])
        demand = (
            f"required the property {quoted} to be of type `{constraint.property_type}`, "
            f"but was of type `{actual}`."
        )
    elif len(names) == 1:
        demand = f"must have the property {quoted}"
    else:
        demand = f"must have the properties ({quoted})"
    detail = f"{subject} `{label}` {demand}"
    return ConstraintViolated(detail, cid=cid, label=label, properties=list(names))


def _type_name(value: Value) -> str:
    if isinstance(value, VectorValue):
        return vector_type_name(value.coordinate_type, value.dimension)
    if not isinstance(value, list):
        return _name_of(type(value))
    kinds = set(map(type, value))
    if len(kinds) == 1 and value[0] is not None:
        return f"LIST<{_name_of(type(value[0]))} NOT NULL>"
    names = " | ".join(sorted(map(_name_of, kinds)))
    return f"LIST<{names}>" if names else _EMPTY_LIST


def _name_of(kind: type) -> str:
    return _TYPE_NAMES.get(kind) or kind.__name__.upper()


@lru_cache(maxsize=256)
def _allowed_types(property_type: str) -> frozenset[str]:
    """Split a normalized union. The empty list belongs to every list type."""
    names = property_type.split(" | ")
    has_lists = any(name.startswith("LIST<") for name in names)
    return frozenset([*names, _EMPTY_LIST] if has_lists else names)
