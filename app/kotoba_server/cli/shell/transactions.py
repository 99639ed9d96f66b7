"""The explicit transaction of the Cypher shell, from ``:begin`` to ``:commit`` or ``:rollback``.

After a failure every statement is refused until the block is closed. Otherwise the rest of the
block would run outside of its transaction, and commit.
"""

import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from kotoba_client import Client, KotobaError, Request
from kotoba_client._sync.transport import Response
from kotoba_client.database_paths import path_in
from kotoba_server.command_errors import Misused
from kotoba_server.connection.database import database

__all__ = ["Transaction"]

_PATH: Final = "/v1/cypher/transactions"
_TIMEOUT_MS: Final = 600_000
"""Long enough for typing. The server keeps the transaction of a killed shell for this long."""


class Transaction:
    """The transaction of a session, if it has one. Methods raise Misused or KotobaError."""

    def __init__(self, server: Client, settings: Mapping[str, Any]) -> None:
        self.is_open = False
        """True inside a block, even if its transaction has failed."""
        self._server = server
        self._settings = settings
        self._id: str | None = None

    def request_fields(self) -> Mapping[str, Any]:
        """Return the fields that accompany the next statement."""
        if not self.is_open:
            return self._settings
        if self._id is None:
            raise Misused("the transaction has failed; end it with :rollback")
        return {"transaction": self._id}

    def begin(self) -> None:
        if self.is_open:
            raise Misused("a transaction is already open; end it with :commit or :rollback")
        if "as_of" in self._settings:
            raise Misused("a transaction cannot read the past; drop --as-of")
        timeout_ms = self._settings.get("timeout_ms", _TIMEOUT_MS)
        self._id = self._send("POST", _PATH, {"timeout_ms": timeout_ms}).json()["id"]
        self.is_open = True

    def commit(self) -> None:
        transaction_id = self._id
        self._close()
        if transaction_id is None:
            raise Misused("the transaction has failed, so nothing was committed")
        try:
            self._send("POST", f"{_PATH}/{transaction_id}/commit", {})
        except KotobaError:
            self._discard(
                transaction_id
            )  # The request may have been refused before the commit began.
            raise

    def rollback(self) -> None:
        self.abort(is_requested=True)
        self._close()

    def abort(self, *, is_requested: bool = False) -> None:
        """Roll back the transaction, if there is one, but stay in its block."""
        transaction_id, self._id = self._id, None
        if transaction_id is None:
            return
        self._discard(transaction_id)
        if not is_requested:
            print("kotoba: the transaction was rolled back", file=sys.stderr)

    def _close(self) -> None:
        if not self.is_open:
            raise Misused("no transaction is open; start one with :begin")
        self.is_open, self._id = False, None

    def _discard(self, transaction_id: str) -> None:
        with suppress(KotobaError):  # It has ended, or will at its timeout.
            self._send("DELETE", f"{_PATH}/{transaction_id}")

    def _send(self, method: str, path: str, body: Any = None) -> Response:
        path = path_in(database(), path)
        request = Request(method=method, path=path, body=body, open_ended=True, timed=False)
        return self._server.ask(request)
