"""A matcher for tests without a statement."""

from time import thread_time

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.regex.matcher import Matcher
from cluster_core.cypher.regex.programs import program_of

INLINE = Matcher(LimitConfig(), has_threads=False)


def found_in(text, pattern):
    """Return the start, the end and the groups of each match."""
    return list(program_of(pattern, searching=True).find_all(text, thread_time() + 60))
