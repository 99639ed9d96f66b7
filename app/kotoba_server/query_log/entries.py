"""Entries of the query log: each follows one request or statement, and then writes its line.

An entry is opened as soon as the client is known, and is kept by its ``Caller``. Its query is the
method and the path, until a statement supplies a text. Once a statement runs, its coordinator
reports the end, which for a streamed result comes long after the first rows. Any earlier error
arrives through :meth:`Entry.end`.
"""

import json
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final

import orjson

from cluster_core.common.reports.activity import ClientInfo, database_of_transaction
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.statements.activity.registry import abridged_map
from cluster_core.cypher.masking import masked, masked_unparsed
from cluster_core.errors import KotobaError, Refusing
from kotoba_server.query_log.details import Details
from kotoba_server.query_log.writer import LogWriter
from kotoba_server.request_info import RequestInfo

if TYPE_CHECKING:
    from cluster_core.cypher.statements import Statement

__all__ = ["Entry", "QueryLog"]

_AS_LINE: Final = orjson.OPT_APPEND_NEWLINE
_NAME_CHARACTERS_MAX: Final = 100


class QueryLog:
    """The query log of one server. Each output gets every line."""

    def __init__(self, *outputs: LogWriter, masks_literals: bool = False) -> None:
        self.outputs: Final = outputs
        self.masks_literals: Final = masks_literals

    def problem(self) -> str | None:
        """Return the reason why no new work may start, if there is one."""
        for output in self.outputs:
            if (problem := output.problem()) is not None:
                return problem
        return None

    def require_writable(self) -> None:
        if (problem := self.problem()) is not None:
            raise Refusing(
                f"This server cannot write its query log: {problem}. Retry at another server"
            )

    def open(self, request: RequestInfo, database: str) -> Entry:
        """Open the entry of an authenticated request. Raises Unavailable."""
        self.require_writable()
        return Entry(self, request, database)

    def watch_transaction(self, request: RequestInfo, client: ClientInfo) -> None:
        """Log the end of the explicit transaction that ``client`` is about to begin."""
        entry = Entry(self, request, "")
        entry.query, entry.metadata = None, client.metadata
        client.on_transaction_end = entry.end_in_transaction


class Entry:
    """A pending line. Its owner sets the public attributes as it learns them."""

    transaction_id: str | None = None
    metadata: Mapping[str, Any] | None = None
    unparsed: str | None = None
    """The text of a statement before :meth:`watch`. It takes the place of ``query``."""
    requested_user: str | None = None
    """The target of an impersonation that has not been granted."""
    is_watching = False
    _event: str | None = None
    """The event of the line that it has written."""

    def __init__(self, log: QueryLog, request: RequestInfo, database: str) -> None:
        self.log: Final = log
        self.database = database
        self.query: str | None = f"{request.method or 'GET'} {request.path}"
        self.caller, self.impersonated = request.identity, request.impersonated
        host, port = request.address or ("unknown", 0)
        self._connection = f"{request.protocol} {host}:{port}"
        self._began_s = perf_counter()
        self.details: Final = Details()

    def watch(self, statement: Statement, as_of: Timestamp | None) -> Statement:
        """Return the statement to run in place of ``statement``, which reports its end here."""
        self.query = masked(statement.text, literals=self.log.masks_literals)
        self.unparsed, self.is_watching = None, True
        self.database = statement.requirements.use or self.database
        if as_of is not None:
            self.details.note_as_of(as_of)
        return statement._replace(on_end=self._end_statement)

    def end(self, error: BaseException | None = None) -> None:
        """Write the line, unless that has been done."""
        if self._event is None:
            self._write("success" if error is None else "fail", error)

    def _end_statement(
        self, transaction_id: str, error: BaseException | None, inner: Sequence[str]
    ) -> None:
        if inner:
            self.details.fields["innerQueries"] = inner
        # A read may run again after a repair of the store. Its failure must not hide its success.
        event = "success" if error is None else "fail"
        if self._event not in (event, "success"):
            self.end_in_transaction(transaction_id, event, error)

    def end_in_transaction(
        self, transaction_id: str, event: str, error: BaseException | None
    ) -> None:
        self.transaction_id, self.database = transaction_id, database_of_transaction(transaction_id)
        self._write(event, error)

    def _write(self, event: str, error: BaseException | None) -> None:
        self._event, caller, query = event, self.caller, self.query
        if self.unparsed is not None:
            query = masked_unparsed(
                self.unparsed, literals=self.log.masks_literals, is_defined=_is_defined
            )
        fields = {
            "time": datetime.now(UTC),
            "event": event,
            "database": self.database,
            "authenticatedUser": caller.name,
            "executingUser": (self.impersonated or caller).name,
            "source": f"{self._connection} {caller.id}" if caller.id else self._connection,
            "transactionId": self.transaction_id,
            "query": query,
            "elapsedTimeMs": int(1000 * (perf_counter() - self._began_s)),
            "annotationData": abridged_map(self.metadata) if self.metadata else {},
            "failureReason": None if error is None else _code_of(error),
            **self.details.fields,
        }
        if self.requested_user is not None:
            fields["requestedUser"] = self.requested_user[:_NAME_CHARACTERS_MAX]
        try:
            line = orjson.dumps(fields, option=_AS_LINE)
        except orjson.JSONEncodeError:  # a lone surrogate, which only an escape can represent
            line = json.dumps(fields, default=datetime.isoformat).encode() + b"\n"
        for output in self.log.outputs:
            output.append(line)


def _code_of(error: BaseException) -> str:
    """A message may quote values, so it is never logged."""
    return error.code if isinstance(error, KotobaError) else "interrupted"


def _is_defined(name: str) -> bool:
    # A server loads the query engine only when it needs it.
    from cluster_core.cypher.functions import FUNCTIONS
    from cluster_core.cypher.procedures.registry import ALL_AGGREGATES, GRAPH_FUNCTIONS, PROCEDURES

    functions = (FUNCTIONS, ALL_AGGREGATES, GRAPH_FUNCTIONS)
    return name in PROCEDURES or any(name.lower() in table for table in functions)
