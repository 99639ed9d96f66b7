"""Diagnostic rules: the cluster's problems and their remedies, as ``kotoba issues`` shows them.

Each rule is a pure function of the facts that ``server/diagnose.py`` collects. A code never changes
its meaning, because alerts and dashboards depend on it. The severities are:

- ``critical``: requests are refused or data is lost now.
- ``warning``: that will happen after one more fault or some time.
- ``notice``: nothing fails, but an operator should know.
"""

from cluster_core.server.diagnostics.facts import (
    Certificate,
    Code,
    DatabaseFacts,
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
    "DatabaseFacts",
    "Facts",
    "Issue",
    "PartitionFacts",
    "Report",
    "Severity",
    "Surroundings",
    "issues_in",
]
