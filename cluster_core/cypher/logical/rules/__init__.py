"""Rewrite rules, in the order in which they run. Each has the name of its module.

No rule depends on another for correctness, so a test may remove any entry. The last two
annotate patterns, so no rule that changes a pattern may follow them.
"""

from typing import Final

from cluster_core.cypher.logical.context import Rule
from cluster_core.cypher.logical.rules.decorrelation import decorrelate
from cluster_core.cypher.logical.rules.early_deduplication import deduplicate_early
from cluster_core.cypher.logical.rules.existence_tests import simplify_existence_tests
from cluster_core.cypher.logical.rules.late_projection import project_late
from cluster_core.cypher.logical.rules.match_fusion import fuse_matches
from cluster_core.cypher.logical.rules.outer_join_simplification import simplify_outer_joins
from cluster_core.cypher.logical.rules.predicate_pushdown import push_predicates
from cluster_core.cypher.logical.rules.separate_aggregation import aggregate_separately
from cluster_core.cypher.logical.rules.simplification import simplify
from cluster_core.cypher.logical.rules.subquery_unnesting import unnest_subqueries
from cluster_core.cypher.logical.rules.unused_values import remove_unused_values

__all__ = ["RULES"]

RULES: Final[dict[str, Rule]] = {
    "simplification": simplify,
    "existence_tests": simplify_existence_tests,
    "unused_values": remove_unused_values,
    "outer_join_simplification": simplify_outer_joins,
    "predicate_pushdown": push_predicates,
    "subquery_unnesting": unnest_subqueries,
    "match_fusion": fuse_matches,
    "late_projection": project_late,
    "separate_aggregation": aggregate_separately,
    "early_deduplication": deduplicate_early,
    "decorrelation": decorrelate,
}
