"""Conflict causes: describes the write that has outdated a transaction, for its client.

A description names labels, types and properties, but no values.
"""

from cluster_core.errors import Outdated
from cluster_core.graph.evaluation.node_usage import NodeUsage
from cluster_core.graph.model.records import VERTEX, record_kind, record_labels, record_properties
from cluster_core.storage import keys

__all__ = ["changed", "outdated_by", "title_of"]


def changed(cause: str) -> Outdated:
    """Return the error for a validation that failed because another transaction did ``cause``."""
    return Outdated("data that the statement read has changed", cause=cause)


def outdated_by(user_key: bytes, before: bytes, after: bytes, usage: NodeUsage | None) -> Outdated:
    """Return the error for a key whose value was ``before`` in the snapshot, and is ``after``."""
    if user_key[2:3] == keys.UNIQUE:
        return changed("took or released a unique key")
    if not keys.is_entity(user_key):
        verb = "created" if after else "deleted"
        return changed(f"{verb} a :{keys.split_adjacency(user_key)[0]} relationship")
    if not (before and after):
        return changed(f"{'created' if after else 'deleted'} {title_of(before or after)}")
    if usage is None:
        usage = NodeUsage(None, (*{**record_properties(before), **record_properties(after)},))
    if names := usage.differing_names(before, after):
        return changed(f"changed the property `{names[0]}` of {title_of(before)}")
    if labels := usage.differing_labels(before, after):
        return changed(f"changed the label :{min(labels)} of {title_of(before)}")
    return changed(f"changed {title_of(before)}")


def title_of(record: bytes) -> str:
    """Return "a :Person node", for example."""
    if not record:
        return "a node or relationship"
    noun = "node" if record_kind(record) == VERTEX else "relationship"
    return " ".join(["a", *(f":{label}" for label in record_labels(record)[:1]), noun])
