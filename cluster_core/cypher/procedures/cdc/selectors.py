"""Selectors of ``db.cdc.query``: each is a map of conditions that an event must all satisfy."""

from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.semantics.comparison import equal, equivalence_key
from cluster_core.cypher.values import Datum

__all__ = ["Event", "require_valid", "selects"]

Event: TypeAlias = dict[str, Any]

_ANY_ENTITY: Final = {"select": str, "elementId": str, "operation": str, "changesTo": list}
_END: Final = {"select": str, "elementId": str, "labels": list, "key": dict}
_FIELDS: Final[dict[str, Mapping[str, type]]] = {
    "e": _ANY_ENTITY,
    "n": _ANY_ENTITY | _END,
    "r": _ANY_ENTITY | {"type": str, "key": dict, "start": dict, "end": dict},
}
_NOT_RECORDED: Final = ("authenticatedUser", "executingUser", "txMetadata")
_TYPE_NAMES: Final[dict[type, str]] = {str: "a string", list: "a list of strings", dict: "a map"}


def require_valid(selector: Datum) -> None:
    """Raise CypherError for a selector that is malformed, or that cannot be honoured."""
    if type(selector) is not dict or selector.get("select") not in tuple(_FIELDS):
        raise argument_error("a selector must be a map whose `select` is 'e', 'n' or 'r'")
    _require_fields(selector, _FIELDS[selector["select"]])
    if selector.get("operation", "c") not in ("c", "u", "d"):
        raise argument_error("the `operation` of a selector must be 'c', 'u' or 'd'")
    for end in (selector.get("start", {}), selector.get("end", {})):
        _require_fields(end, _END)
        if end.get("select", "n") != "n":
            raise argument_error("the `select` of a relationship's end must be 'n'")


def _require_fields(selector: dict[str, Datum], fields: Mapping[str, type]) -> None:
    for name, value in selector.items():
        if name in _NOT_RECORDED:
            raise argument_error(f"changes cannot be selected by `{name}`: it is not recorded")
        if name not in fields:
            raise argument_error(f"this selector takes {', '.join(fields)}, but not `{name}`")
        items = value if type(value) is list else ()
        if type(value) is not fields[name] or any(type(item) is not str for item in items):
            raise argument_error(f"the `{name}` of a selector must be {_TYPE_NAMES[fields[name]]}")


def selects(selector: dict[str, Datum], event: Event) -> bool:
    """Return True if a valid ``selector`` matches an event, or the end of a relationship."""
    if selector.get("select", "e") not in ("e", event.get("eventType", "n")):
        return False
    return all(
        _CONDITIONS[name](wanted, event) if name in _CONDITIONS else wanted == event[name]
        for name, wanted in selector.items()
        if name != "select"
    )


def _has_labels(labels: list[str], event: Event) -> bool:
    states = filter(None, event["state"].values()) if "state" in event else [event]
    return any(set(labels) <= set(state["labels"]) for state in states)


def _has_key(wanted: dict[str, Datum], event: Event) -> bool:
    keys = event["keys"]
    if type(keys) is dict:
        keys = [key for of_label in keys.values() for key in of_label]
    return all(any(equal(key.get(name), value) for key in keys) for name, value in wanted.items())


def _changes_all(names: list[str], event: Event) -> bool:
    states: list[dict[str, Any]] = [
        it["properties"] if it else {} for it in event["state"].values()
    ]
    before, after = states
    return all(
        equivalence_key(before.get(name)) != equivalence_key(after.get(name)) for name in names
    )


_CONDITIONS: Final[dict[str, Callable[[Any, Event], bool]]] = {
    "labels": _has_labels,
    "key": _has_key,
    "changesTo": _changes_all,
    "start": lambda selector, event: selects(selector, event["start"]),
    "end": lambda selector, event: selects(selector, event["end"]),
}
"""The fields that are not simply compared with the event's field of the same name."""
