"""Rewrite rules, in the order in which they run. Each has the name of its module.

No rule depends on another for correctness, so a test may remove any entry.
"""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.logical.context import Rule
from cluster_core.cypher.logical.rules.late_projection import project_late
from cluster_core.cypher.logical.rules.match_fusion import fuse_matches
from cluster_core.cypher.logical.rules.outer_join_simplification import simplify_outer_joins
from cluster_core.cypher.logical.rules.predicate_pushdown import push_predicates
from cluster_core.cypher.logical.rules.unused_values import remove_unused_values

__all__ = ["RULES"]

RULES: Final[dict[str, Rule]] = {
    "unused_values": remove_unused_values,
    "outer_join_simplification": simplify_outer_joins,
    "predicate_pushdown": push_predicates,
    "match_fusion": fuse_matches,
    "late_projection": project_late,
}
