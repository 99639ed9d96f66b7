"""Validation of write operations against the configured limits, and estimates of their cost.

These checks need no access to the graph.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from cluster_core.common.config import LimitConfig
from cluster_core.errors import TooLarge
from cluster_core.graph.model.blocks import (
    present,
)
from cluster_core.graph.model.float_lists import is_vector
from cluster_core.graph.model.values import (
    Problem,
    Value,
    invalid,
    problem_of,
    problem_of_text,
)
from cluster_core.graph.model.vectors import VectorValue
from cluster_core.graph.requests.operations import (
    CID_FIELDS,
    DIGEST_BYTES,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    Referring,
    UpdateEdge,
    UpdateNode,
)

__all__ = [
    "check_batch",
    "check_items",
    "check_operation",
    "check_refs",
    "check_size",
    "count_values",
    "values_in",
    "work_of",
]

_CHECKED_FIELDS: Final = {
    kind: [
        (field, ours)
        for field, ours in [*CID_FIELDS.items(), ("if_version", "if_version")]
        if ours in kind.__struct_fields__
    ]
    for kind in (UpdateNode, DeleteNode, CreateEdge, UpdateEdge, DeleteEdge)
}
_LABELLED: Final = (CreateNode, UpdateNode)
_DELETIONS: Final = (DeleteNode, DeleteEdge)


def check_operation(
    operation: Operation, limits: LimitConfig, where: str = "", refs: Collection[str] = ()
) -> None:
    """Validate an operation, except for its block size, which :func:`check_size` checks later.

    ``where`` is the operation's path in the request. The fields in ``refs`` are not resolved yet.
    Raises :class:`~cluster_core.errors.InvalidRequest` with all problems, or TooLarge. Takes 3 µs
    with four properties.
    """
    problems: list[Problem] = []
    if isinstance(operation, CreateEdge):
        _check_name(operation.label, "label", limits.label_bytes_max, problems)
    elif isinstance(operation, _LABELLED) and operation.labels is not None:
        _check_labels(operation.labels, limits, problems)
    if not isinstance(operation, _DELETIONS):
        _check_properties(operation.properties, limits, problems)
    _check_digests(operation, refs, problems)
    if problems:
        prefix = f"{where}." if where else ""
        raise invalid([{"where": prefix + p["where"], "why": p["why"]} for p in problems])


def check_size(block: bytes, limits: LimitConfig) -> None:
    """Raise :class:`~cluster_core.errors.TooLarge` if an entity's block exceeds the limit."""
    if len(block) > limits.entity_bytes_max:
        bound = limits.entity_bytes_max
        detail = f"an entity may take {bound} bytes; this one takes {len(block)}"
        raise TooLarge.beyond("entity_bytes_max", bound, detail)


def check_items(properties: Mapping[str, object], items_max: int) -> None:
    """Raise :class:`~cluster_core.errors.TooLarge` if the lists have too many items in total."""
    _check_items(_size_of(properties)[0], items_max)


def _check_items(items: int, items_max: int) -> None:
    if items > items_max:
        detail = f"an entity may have at most {items_max} list items; this one has {items}"
        raise TooLarge.beyond("entity_items_max", items_max, detail)


def _check_texts(size: int, bytes_max: int) -> None:
    """Reject oversized strings early, because the nonce search hashes the block many times."""
    if size > bytes_max:
        detail = f"an entity may take {bytes_max} bytes; its strings alone take {size}"
        raise TooLarge.beyond("entity_bytes_max", bytes_max, detail)


def _size_of(properties: Mapping[str, Any]) -> tuple[int, int]:
    """Return the total number of list items and the total length of strings, bytes and vectors."""
    items = texts = 0
    for value in properties.values():
        kind = type(value)
        if kind is str or kind is bytes:
            texts += len(value)
        elif kind is VectorValue:
            texts += len(value.data)
        elif kind is list:
            items += len(value)
            if not is_vector(value):
                texts += sum(len(item) for item in value if type(item) in _TEXTS)
    return items, texts


_TEXTS: Final = frozenset((str, bytes))


def check_batch(operations: Sequence[Referring], limits: LimitConfig) -> None:
    """Validate a batch as a whole: its size and its refs.

    The operations are validated separately, because each one in a batch fails independently.
    """
    if len(operations) > limits.batch_operations_max:
        bound = limits.batch_operations_max
        detail = f"a batch may have at most {bound} operations; this one has {len(operations)}"
        raise TooLarge.beyond("batch_operations_max", bound, f"{detail}: send several")
    check_refs(operations)


def check_refs(operations: Sequence[Referring]) -> None:
    """Check that each ref names an earlier operation.

    Raises InvalidRequest with all problems; its ``index`` is the operation with the first.
    """
    problems: list[Problem] = []
    first = -1
    names: set[str] = set()
    for index, item in enumerate(operations):
        if item.ref is None and not item.refs:
            continue
        for field, name in sorted(item.refs.items()):
            if name not in names:
                why = f"${name} names no earlier operation"
                problems.append({"where": f"operations.{index}.{field}", "why": why})
        if item.ref is not None:
            if item.ref in names:
                why = f"{item.ref!r} is the ref of an earlier operation"
                problems.append({"where": f"operations.{index}.ref", "why": why})
            names.add(item.ref)
        if problems and first < 0:
            first = index
    if problems:
        error = invalid(problems)
        error.extra["index"] = first
        raise error


def values_in(operation: Operation) -> int:
    """Count the properties and list items of an operation."""
    return count_values(getattr(operation, "properties", {}))


def count_values(properties: Mapping[str, Value]) -> int:
    """Count properties and their list items."""
    count = len(properties)
    for value in properties.values():
        if type(value) is list:
            count += len(value)
    return count


def work_of(operation: object) -> int:
    """Estimate the cost of a plain or keyed operation, for time slicing.

    The unit is one operation without properties.
    """
    properties: dict[str, Value] = getattr(operation, "properties", {})
    items, texts = _size_of(properties)
    return 1 + (len(properties) + items) // _VALUES_PER_WORK + texts // _BYTES_PER_WORK


_VALUES_PER_WORK: Final = 10
_BYTES_PER_WORK: Final = 4 << 10
"""Size matters because the nonce search hashes the block several times."""


def _check_labels(labels: tuple[str, ...], limits: LimitConfig, problems: list[Problem]) -> None:
    if len(labels) > limits.label_count_max:
        why = f"{len(labels)}, at most {limits.label_count_max} are allowed (label_count_max)"
        problems.append({"where": "labels", "why": why})
        return
    for index, label in enumerate(labels):
        _check_name(label, f"labels.{index}", limits.label_bytes_max, problems)


def _check_properties(
    properties: dict[str, Value], limits: LimitConfig, problems: list[Problem]
) -> None:
    count = len(properties)
    if count > limits.property_count_max and len(present(properties)) > limits.property_count_max:
        why = f"{count}, at most {limits.property_count_max} are allowed (property_count_max)"
        problems.append({"where": "properties", "why": why})
        return
    items, texts = _size_of(properties)
    _check_items(items, limits.entity_items_max)
    _check_texts(texts, limits.entity_bytes_max)
    for name, value in properties.items():
        _check_name(name, "properties", limits.property_name_bytes_max, problems)
        why_not = problem_of(value)
        if why_not is not None:
            problems.append({"where": f"properties.{name}", "why": why_not})


def _check_name(name: object, where: str, bytes_max: int, problems: list[Problem]) -> None:
    if type(name) is str and name.isascii() and 0 < len(name) <= bytes_max and "\0" not in name:
        return
    setting = "property_name_bytes_max" if where == "properties" else "label_bytes_max"
    why = _problem_of_name(name, bytes_max, setting)
    if why is not None:
        problems.append({"where": where, "why": why})


def _problem_of_name(name: object, bytes_max: int, setting: str) -> str | None:
    if type(name) is not str:
        return f"a name must be a string, not {type(name).__name__}"
    if not name:
        return "a name must not be empty"
    if "\0" in name:
        return f"{name[:80]!r} contains a NUL character"
    why = problem_of_text(name)
    if why is None and (len(name) if name.isascii() else len(name.encode())) > bytes_max:
        return f"{name[:80]!r} has more than {bytes_max} bytes ({setting})"
    return why


def _check_digests(operation: Operation, refs: Collection[str], problems: list[Problem]) -> None:
    if isinstance(operation, CreateNode):
        return
    for field, ours in _CHECKED_FIELDS[type(operation)]:
        digest = getattr(operation, ours)
        if digest is not None and len(digest) != DIGEST_BYTES and field not in refs:
            problems.append({"where": field, "why": "must be a CID"})
