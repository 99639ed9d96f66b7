"""Masking: the record of a visible entity, as a restricted user may see it."""

from collections.abc import Collection

from msgspec.structs import replace

from cluster_core.common.security.read_policy import ElementPolicy
from cluster_core.graph.model.entities import Entity, Vertex
from cluster_core.graph.model.values import Value

__all__ = ["masked", "masked_properties", "names_of"]


def names_of(entity: Entity) -> tuple[str, ...]:
    return entity.labels if isinstance(entity, Vertex) else (entity.label,)


def masked[E: Entity](entity: E, policy: ElementPolicy) -> E:
    """Return a copy without the hidden properties, whose version is its CID.

    The hash of a later version has no nonce, so it would confirm the guess of a hidden value.
    """
    properties = masked_properties(entity.properties, names_of(entity), policy)
    return replace(entity, version=entity.digest, properties=properties)


def masked_properties(
    properties: dict[str, Value], names: Collection[str], policy: ElementPolicy
) -> dict[str, Value]:
    shows_others, exceptions = policy.exceptions(tuple(names))
    if shows_others and not exceptions:
        return properties
    return {key: value for key, value in properties.items() if (key in exceptions) != shows_others}
