"""``SHOW TRANSACTIONS`` and ``TERMINATE TRANSACTIONS``, with Neo4j's columns."""

from collections.abc import Callable
from operator import attrgetter
from typing import Final

from cluster_core.common.reports.activity import RunningTransaction
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures import Procedure, Records
from cluster_core.cypher.store import Services
from cluster_core.cypher.values import Datum, Kind
from cluster_core.graph.model.temporal.types import Duration

__all__ = ["TRANSACTION_COMMANDS"]

IDS_MAX: Final = 10_000

_Columns = dict[str, Callable[[RunningTransaction], Datum]]
_STATUS: Final = {"committing": "Closing", "terminated": "Terminated"}


def _duration(milliseconds: int | None) -> Duration | None:
    return None if milliseconds is None else Duration(nanos=milliseconds * 1_000_000)


def _status(transaction: RunningTransaction) -> str:
    if transaction.blocked_by and transaction.state != "terminated":
        return f"Blocked by: [{', '.join(transaction.blocked_by)}]"
    return _STATUS.get(transaction.state, "Running")


def _statement_status(transaction: RunningTransaction) -> str:
    if not transaction.statement:
        return ""
    return "waiting" if transaction.blocked_by else "running"


def _resource_information(transaction: RunningTransaction) -> Datum:
    if not transaction.blocked_by:
        return {}
    return {"blockedBy": transaction.blocked_by, "waitTimeMillis": transaction.statement_waited_ms}


def _constant(value: Datum, *names: str) -> _Columns:
    return dict.fromkeys(names, lambda _: value)


# A constant stands for what is not recorded, or does not exist, such as a page cache.
_COLUMNS: Final[_Columns] = {
    "database": attrgetter("database"),
    "transactionId": attrgetter("id"),
    "currentQueryId": lambda it: it.statement_id or "",
    "outerTransactionId": lambda it: it.outer_id or "",
    "connectionId": attrgetter("connection_id"),
    "clientAddress": attrgetter("client_address"),
    "username": attrgetter("username"),
    "metaData": attrgetter("metadata"),
    "currentQuery": lambda it: it.statement or "",
    "parameters": attrgetter("parameters"),
    **_constant("", "planner", "runtime"),
    **_constant([], "indexes"),
    "startTime": attrgetter("started_at"),
    "currentQueryStartTime": lambda it: it.statement_started_at or "",
    "protocol": attrgetter("protocol"),
    **_constant(None, "requestUri"),
    "status": _status,
    "currentQueryStatus": _statement_status,
    "statusDetails": attrgetter("details"),
    "resourceInformation": _resource_information,
    "activeLockCount": attrgetter("lock_count"),
    "currentQueryActiveLockCount": attrgetter("statement_lock_count"),
    "elapsedTime": lambda it: _duration(it.elapsed_ms),
    **_constant(None, "cpuTime"),
    "waitTime": lambda it: _duration(it.waited_ms),
    **_constant(None, "idleTime"),
    "currentQueryElapsedTime": lambda it: _duration(it.statement_elapsed_ms),
    **_constant(None, "currentQueryCpuTime"),
    "currentQueryWaitTime": lambda it: _duration(it.statement_waited_ms if it.statement else None),
    **_constant(None, "currentQueryIdleTime", "currentQueryAllocatedBytes"),
    **_constant(None, "allocatedDirectBytes", "estimatedUsedHeapMemory"),
    **_constant(0, "pageHits", "pageFaults", "currentQueryPageHits", "currentQueryPageFaults"),
    **_constant("", "initializationStackTrace"),
    # Not in Neo4j.
    "server": attrgetter("server"),
    "progress": lambda it: {
        "scanned": it.scanned,
        "rows": it.rows,
        "changes": it.changes,
        "committedBatches": it.committed_batches,
    },
    "isolation": attrgetter("isolation"),
    "authenticatedUser": lambda transaction: transaction.impersonator or transaction.username,
}
DEFAULT_COLUMNS: Final = (
    *("database", "transactionId", "currentQueryId", "connectionId", "clientAddress"),
    *("username", "currentQuery", "startTime", "status", "elapsedTime"),
)
"""The columns of ``SHOW TRANSACTIONS`` without ``YIELD``."""


def _ids(given: Datum) -> list[str]:
    ids = given if type(given) is list else [given]
    if len(ids) > IDS_MAX:
        raise argument_error(f"a command takes at most {IDS_MAX:,} transaction ids")
    if not all(type(one) is str for one in ids):
        raise type_error("transaction ids must be a string or a list of strings")
    return ids


async def _show(store: Services, *given: Datum) -> Records:
    found = await store.running_transactions(_ids(given[0]) if given else None)
    return [[column(one) for column in _COLUMNS.values()] for one in found]


async def _terminate(store: Services, given: Datum) -> Records:
    results = await store.terminate_transactions(_ids(given))
    return [[one.id, one.username, one.message] for one in results]


_TAKES: Final = {"ids": Kind.STRING | Kind.LIST}

TRANSACTION_COMMANDS: Final = {
    "transactions": Procedure(
        "SHOW TRANSACTIONS",
        _TAKES,
        dict.fromkeys(_COLUMNS, Kind.ANY),
        _show,
        optional=1,
        privilege=None,
        brief=DEFAULT_COLUMNS,
    ),
    "terminate": Procedure(
        "TERMINATE TRANSACTIONS",
        _TAKES,
        dict.fromkeys(("transactionId", "username", "message"), Kind.STRING),
        _terminate,
        privilege=None,
    ),
}
