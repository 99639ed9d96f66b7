"""A matcher for tests without a statement."""

from cluster_core.cypher.regex.matcher import Matcher
from cluster_core.cypher.runtime.context import UNPAUSED_MAX

INLINE = Matcher(UNPAUSED_MAX, has_threads=False)
