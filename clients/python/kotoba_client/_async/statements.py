"""Client methods that run Cypher."""

from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from kotoba_client._async.base import AsyncBase
from kotoba_client._async.cypher_lines import cypher_lines, table_of
from kotoba_client.cypher import Table, parameters_to_json, row_from_json
from kotoba_client.error_positions import position_text
from kotoba_client.errors import ProblemError
from kotoba_client.routing import Request, new_key

__all__ = ["AsyncStatements"]


class AsyncStatements(AsyncBase):
    """Cypher statements, each of which is one transaction."""

    async def cypher(
        self,
        statement: str,
        parameters: Mapping[str, Any] | None = None,
        *,
        idempotency_key: str | None = None,
    ) -> Table:
        """Run a Cypher statement as one transaction. ``$name`` refers to a parameter.

        A statement that writes is applied only once, even if it is retried. An invalid statement
        raises InvalidRequest, whose ``problem.cypher`` gives the position of the error.

        It may run for ``timeout_s`` if that was given, else for the server's default of a minute.

        The result has all rows. A read beyond the ``result_bytes_max`` of :meth:`using` raises
        Truncated. ResultLost means that a write has committed, but its rows are gone.
        """
        request = self._statement(statement, parameters, idempotency_key, self._result_bytes_max)
        with _showing_position(statement):
            return table_of((await self.ask(request)).content)

    async def cypher_rows(
        self,
        statement: str,
        parameters: Mapping[str, Any] | None = None,
        *,
        idempotency_key: str | None = None,
    ) -> AsyncGenerator[dict[str, Any]]:
        """Like :meth:`cypher`, but yield each row as it arrives, so a read may have any size.

        The statement is sent when the first row is requested. A failure after that row is raised
        and not retried. Closing the generator stops the statement.
        """
        request = self._statement(statement, parameters, idempotency_key)
        with _showing_position(statement):
            lines = cypher_lines(await self.ask(request))
        try:
            columns: list[str] = []
            async for line in lines:
                if type(line) is list:
                    yield dict(zip(columns, row_from_json(line), strict=True))
                elif "columns" in line:
                    columns = line["columns"]
        finally:
            await lines.aclose()

    async def change_password(self, new_password: str) -> None:
        """Change the password of this client's user, and use the new one from then on.

        The request is not repeated once it may have been executed, because the old password would
        then be refused. After Timeout or Unreachable, either password may be the valid one.
        """
        if self._connection.login is None:
            raise ValueError("this client has no user and password")
        user, old_password = self._connection.login
        body = {
            "statement": "ALTER CURRENT USER SET PASSWORD FROM $old TO $new",
            "parameters": {"old": old_password, "new": new_password},
        }
        await self.request("POST", "/v1/cypher", body)
        self._connection.use_password(user, new_password)

    def _statement(
        self,
        statement: str,
        parameters: Mapping[str, Any] | None,
        idempotency_key: str | None,
        collected_bytes_max: int = 0,
    ) -> Request:
        given = parameters_to_json(parameters)
        return Request(
            method="POST",
            path="/v1/cypher",
            body={"statement": statement, "parameters": given, **self._reading},
            idempotency_key=idempotency_key or new_key(),
            repeatable=True,
            streamed=True,
            collected_bytes_max=collected_bytes_max,
            statement_timeout="client" if self._has_timeout else "server",
            open_ended=True,
        )


@contextmanager
def _showing_position(statement: str) -> Iterator[None]:
    try:
        yield
    except ProblemError as error:
        fault = error.problem.cypher
        if fault and fault.phase == "compile time" and fault.line and fault.column:
            error.message += position_text(statement, fault.line, fault.column)
        raise
