"""Hypothesis strategies for Cypher values, biased towards edge cases."""

import math

from hypothesis import strategies as st

from cluster_core.cypher.values import Datum, Node, Path, Relationship
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from tests.cluster_core.graph.strategies import scalars

__all__ = ["EDGES", "data"]

_ADA, _BOB = Node(b"ada", ("Person",), {"name": "Ada"}), Node(b"bob", (), {})
_KNOWS = Relationship(b"knows", "KNOWS", _ADA, _BOB, {})

EDGES: list[Datum] = [
    *(None, True, False, 0, 1, -1, INT_MIN, INT_MAX, "", "a", "1"),
    *(0.0, -0.0, 1.0, -0.5, 1e308, -1e308, 5e-324, math.nan, math.inf, -math.inf),
    *(_ADA, _BOB, _KNOWS, Path([_ADA, _BOB], [_KNOWS]), Path([_ADA], [])),
]

data: st.SearchStrategy[Datum] = st.recursive(
    st.sampled_from(EDGES) | scalars,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("ab"), inner),
    max_leaves=4,
)
