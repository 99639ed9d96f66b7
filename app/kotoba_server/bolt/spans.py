"""Spans of Bolt statements, by OpenTelemetry's semantic conventions for databases.

Bolt has no headers, so the trace context comes in the transaction's metadata. Those keys belong to
the application: a value that is no trace context is ignored. A span holds no literal, parameter or
error message.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final

from opentelemetry import propagate, trace
from opentelemetry.context import Context

from cluster_core.common.reports.activity import database_of_transaction
from cluster_core.common.reports.tracing import TRACER
from cluster_core.errors import KotobaError
from kotoba_server.gateway.executor import CypherExecutor
from kotoba_server.gateway.neo4j.errors import code_of

if TYPE_CHECKING:
    from cluster_core.cypher.statements import Statement

__all__ = ["StatementSpan"]

_CONTEXT_CHARACTERS_MAX: Final = 512


class StatementSpan:
    """Lasts from RUN until the statement fails or has computed its last row."""

    def __init__(self, executor: CypherExecutor, metadata: Mapping[str, Any] | None) -> None:
        """``metadata`` is that of the RUN message, which counts only outside a transaction."""
        self._executor = executor
        if executor.transaction is not None:
            metadata = executor.options.metadata
        attributes: dict[str, str | int] = {
            "db.system.name": "kotoba",
            "db.operation.name": "RUN",
            "network.protocol.name": "bolt",
        }
        if (address := executor.caller.address) is not None:
            attributes |= {"client.address": address[0], "client.port": address[1]}
        self._span = trace.get_tracer(TRACER).start_span(
            "RUN", _parent_in(metadata or {}), trace.SpanKind.SERVER, attributes
        )

    @contextmanager
    def current(self) -> Iterator[None]:
        """Make it the parent of the block's work on other servers. An error ends it."""
        try:
            with trace.use_span(self._span, record_exception=False, set_status_on_exception=False):
                yield
        except BaseException as error:
            self._end(self._executor.caller.database, error)
            raise

    def watch(self, statement: Statement) -> Statement:
        """Return the statement to run in place of ``statement``, which reports its end here too."""
        self._span.set_attribute("db.query.text", statement.program.fingerprint)

        def on_end(
            transaction_id: str, error: BaseException | None, dynamic: Sequence[str]
        ) -> None:
            if statement.on_end is not None:
                statement.on_end(transaction_id, error, dynamic)
            self._end(database_of_transaction(transaction_id), error)

        return statement._replace(on_end=on_end)

    def _end(self, database: str, error: BaseException | None) -> None:
        """End the span, unless that has been done."""
        if not (span := self._span).is_recording():
            return
        span.update_name(f"RUN {database}")
        span.set_attribute("db.namespace", database)
        if error is not None:
            kind = type(error).__name__
            if isinstance(error, KotobaError):
                kind = f"Neo.{code_of(error, commits=self._executor.may_have_committed).name}"
                span.set_attribute("db.response.status_code", kind)
            span.set_attribute("error.type", kind)
            span.set_status(trace.StatusCode.ERROR)
        span.end()


def _parent_in(metadata: Mapping[str, Any]) -> Context:
    carrier = {
        key: value
        for key in ("traceparent", "tracestate")
        if isinstance(value := metadata.get(key), str) and len(value) <= _CONTEXT_CHARACTERS_MAX
    }
    return propagate.extract(carrier, Context())
