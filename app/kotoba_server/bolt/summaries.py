"""Bolt SUCCESS metadata: the server's greeting and result summaries."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

import msgspec

from cluster_core.common.release import VERSION
from cluster_core.common.reports.deployment import COMPATIBLE_VERSION
from cluster_core.cypher.notifications import Notification, gql_status_of
from kotoba_server.bolt.framing import Version
from kotoba_server.gateway.neo4j.results import plan_arguments

if TYPE_CHECKING:
    from cluster_core.cypher.statements import PlanStep
    from kotoba_server.bolt.results import OpenResult

__all__ = ["greeting", "summary_of"]

RECEIVE_TIMEOUT_S: Final = 15
"""A driver abandons a connection that is silent for this long during a request. That leaves a
commit in doubt, so the value is well above any pause of a healthy server."""

_WITH_FREE_AGENT: Final = Version(4, 4)
_WITH_FLAGS: Final = Version(4, 4)
"""Earlier drivers for Python fail on the flags among the counters."""


def greeting(connection_id: str, version: Version) -> dict[str, Any]:
    """Build the response to HELLO.

    Some drivers reject a server agent that does not start with ``Neo4j/``, and older ones parse all
    of it as a version. ``ssr.enabled`` says that any server accepts any request, which saves a
    routing table per session.
    """
    ours = f"-Kotoba-{VERSION}" if version < _WITH_FREE_AGENT else f" compatible (Kotoba {VERSION})"
    agent = f"Neo4j/{COMPATIBLE_VERSION}{ours}"
    hints = {"ssr.enabled": True, "connection.recv_timeout_seconds": RECEIVE_TIMEOUT_S}
    return {"server": agent, "connection_id": connection_id, "hints": hints}


def summary_of(
    cursor: OpenResult, notifications: Sequence[Notification], version: Version
) -> dict[str, Any]:
    """Build the summary that follows the last row."""
    result = cursor.part
    writes = "rw" if result.columns else "w"
    summary: dict[str, Any] = {
        "type": {"read": "r", "write": writes, "schema": "s"}[
            result.explained_access or result.access
        ],
        "t_last": 0,
        "db": cursor.database,
    }
    counts = msgspec.structs.asdict(result.operations).items()
    stats, flag = {name.replace("_", "-"): count for name, count in counts if count}, "updates"
    if result.system_updates:
        stats, flag = {"system-updates": result.system_updates}, "system-updates"
    if stats:
        summary["stats"] = stats if version < _WITH_FLAGS else {**stats, f"contains-{flag}": True}
    if result.plan is not None:
        root = _operator(result.plan, is_root=True)
        root["operatorType"] = "ProduceResults"  # tools test for it
        summary["plan" if result.plan.rows is None else "profile"] = root
    return summary | _notification_metadata(_outcome(cursor), notifications, version)


def _outcome(cursor: OpenResult) -> tuple[str, str]:
    """The GQL status of a successful statement, and its standard description."""
    if cursor.has_rows:
        return "00000", "note: successful completion"
    if cursor.part.columns and cursor.part.explained_access is None:
        return "02000", "note: no data"
    return "00001", "note: successful completion - omitted result"


def _operator(step: PlanStep, *, is_root: bool = False) -> dict[str, Any]:
    operator = {
        "operatorType": step.name,
        "identifiers": list(step.variables),
        "args": plan_arguments(step, is_root),
        "children": [_operator(child) for child in step.children],
    }
    if step.rows is None:
        return operator
    time_ns = round((step.time_ms or 0) * 1e6)
    return {**operator, "rows": step.rows, "dbHits": step.scanned or 0, "time": time_ns}


# Notifications, in the form of each protocol version.


_WITH_STATUSES: Final = Version(5, 6)
_PRECEDENCE: Final = ("02", "01", "00", "03")
"""GQL's order of status classes: no data, warning, success, information."""


def _notification_metadata(
    outcome: tuple[str, str], notifications: Sequence[Notification], version: Version
) -> dict[str, Any]:
    """Build that part of a summary. ``outcome`` is the GQL status of the statement itself."""
    if version < _WITH_STATUSES:
        return {"notifications": msgspec.to_builtins(notifications)} if notifications else {}
    statuses = [{"gql_status": outcome[0], "status_description": outcome[1]}]
    if notifications:
        statuses += map(_status, notifications)
        statuses.sort(key=lambda status: _PRECEDENCE.index(status["gql_status"][:2]))
    return {"statuses": statuses}


def _status(notification: Notification) -> dict[str, Any]:
    status, description = gql_status_of(notification)
    return {
        "gql_status": status,
        "status_description": description,
        "neo4j_code": notification.code,
        "title": notification.title,
        "description": notification.description,
        "diagnostic_record": {
            "_severity": notification.severity,
            "_classification": notification.category,
            "_position": msgspec.structs.asdict(notification.position),
        },
    }
