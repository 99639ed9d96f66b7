"""What is wrong with a cluster, in sentences, and what to do about it.

Pure: each rule looks at the facts, which ``server/diagnose.py`` has gathered, and says what it
finds. A code is never given to anything else: alerts and dashboards go by it.

``critical``: something is refused or lost now. ``warning``: it will be, after one more fault or
some time. ``notice``: nothing fails for it, and somebody should know.
"""

from cluster_core.server.diagnostics.facts import (
    Certificate,
    Code,
    Facts,
    Issue,
    PartitionFacts,
    Report,
    Severity,
    Surroundings,
)
from cluster_core.server.diagnostics.rules import issues_in

__all__ = [
    "Certificate",
    "Code",
    "Facts",
    "Issue",
    "PartitionFacts",
    "Report",
    "Severity",
    "Surroundings",
    "issues_in",
]
