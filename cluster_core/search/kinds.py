"""The structure of each search kind. Its library is imported when the kind is first used."""

from collections.abc import Mapping
from typing import Any

from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.model.values import Value
from cluster_core.search.structure import Structure

__all__ = ["is_reducible", "new_structure", "normalized_config"]


def normalized_config(kind: str, index_config: Mapping[str, Value]) -> dict[str, Value]:
    """Validate a user's ``indexConfig``, and return it with its defaults."""
    if kind == "vector":
        from cluster_core.search.vector import vector_config

        return vector_config(index_config)
    from cluster_core.search.text import text_config

    return text_config(index_config)


def is_reducible(index: IndexDefinition) -> bool:
    """Return True if a search index has a smaller form (:attr:`Structure.is_reduced`)."""
    return index.kind != "vector" and new_structure(index, reduces=True).is_reduced


def new_structure(index: IndexDefinition, *, reduces: bool = False) -> Structure[Any, Any]:
    """Return an empty structure for a search index."""
    assert index.search is not None
    if index.kind == "vector":
        from cluster_core.search.vector import VectorStructure

        return VectorStructure(index.composite, dict(index.search.config))
    from cluster_core.search.text import TextStructure

    return TextStructure(index.composite, dict(index.search.config), reduces=reduces)
