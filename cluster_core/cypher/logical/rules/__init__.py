"""Rewrite rules, in the order in which they run. Each has the name of its module.

No rule depends on another for correctness, so a test may remove any entry.
"""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.logical.context import Rule
from cluster_core.cypher.logical.rules.match_fusion import fuse_matches

__all__ = ["RULES"]

RULES: Final[dict[str, Rule]] = {
    "match_fusion": fuse_matches,
}
