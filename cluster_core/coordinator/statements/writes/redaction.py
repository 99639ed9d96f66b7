"""Redaction of constraint violations for a user with a read policy.

Constraints see everything. A duplicate's error would name the other element, which may be hidden,
and quote the key, of which the user need not have supplied every value.
"""

from cluster_core.errors import AlreadyExists, ConstraintViolated, KotobaError, RefusedBefore
from cluster_core.graph.indexes.unique import describe_key

__all__ = ["redact"]


def redact(error: KotobaError) -> None:
    """Leave only the constraint in the error for a duplicate. Programs match Neo4j's words."""
    if isinstance(error, RefusedBefore):
        redact(refusal := error.refusal)
        error.extra["refusal"] = refusal.fields()
    elif isinstance(error, AlreadyExists | ConstraintViolated) and "existing" in error.extra:
        error.extra = {
            key: error.extra[key] for key in ("label", "properties") if key in error.extra
        }
        error.detail = "Node already exists with label"
        if isinstance(error, ConstraintViolated):
            error.detail = "Relationship already exists with type"
        if error.extra:
            key = describe_key(error.extra["properties"])
            error.detail += f" `{error.extra['label']}` and {key}, which must be unique"
        else:
            error.detail += " and properties that must be unique"
        error.args = (error.detail,)
