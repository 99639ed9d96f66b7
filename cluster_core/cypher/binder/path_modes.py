"""Binding of path modes: the walks of ``REPEATABLE ELEMENTS``, and ``ACYCLIC`` paths.

Only the operators of quantified path patterns know the modes, so other repetitions become these.
"""

from dataclasses import replace

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Constant,
    Expression,
    NodePattern,
    PathPattern,
    QuantifiedPattern,
    RelationshipPattern,
    Slot,
)

__all__ = ["is_acyclic", "with_quantified_patterns"]


def with_quantified_patterns(pattern: PathPattern) -> PathPattern:
    """Turn each repetition into a quantified path pattern, unless ``pattern`` is a trail."""
    if pattern.mode == "trail":
        return pattern
    return replace(
        pattern, relationships=[_quantified(it, pattern) for it in pattern.relationships]
    )


def _quantified(relationship: RelationshipPattern, pattern: PathPattern) -> RelationshipPattern:
    if (length := relationship.length) is None:
        return relationship
    if pattern.mode == "walk" and length[1] is None:
        message = "with REPEATABLE ELEMENTS, a repetition needs an upper bound, as in {1,10}"
        raise syntax_error("InvalidRelationshipPattern", message, relationship.start)
    if isinstance(relationship, QuantifiedPattern):
        body = relationship.body
    else:
        ends = [NodePattern(None, None, None, None) for _ in range(2)]
        body = PathPattern(None, ends, [replace(relationship, length=None)])
    body = replace(body, mode="walk" if pattern.mode == "walk" else "trail")
    return QuantifiedPattern(None, None, None, None, "both", length, body, start=relationship.start)


def is_acyclic(path: Slot, pattern: PathPattern) -> Expression:
    """Return the condition that ``path`` has no node twice. A plan shows it as ``pattern``."""
    nodes = Call("size", [Call("apoc.coll.toset", [Call("nodes", [path])])])
    length = Binary("+", Call("length", [path]), Constant(1))
    return Binary("=", nodes, length, start=pattern.start)
