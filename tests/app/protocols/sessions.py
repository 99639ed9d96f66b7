"""Client sessions with one interface for Bolt, the Query API, the transactional API and ``/v1``."""

import json
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from itertools import cycle

import neo4j

from tests.app.query_log.logged_server import PASSWORD


class Refused(Exception):
    """``code`` is the last part of the error's code, after the status if it came over HTTP."""

    def __init__(self, code, message, status=""):
        super().__init__(message)
        self.code = f"{status} {code.rpartition('.')[2]}".strip()


@dataclass
class Session:
    """Runs auto-commit statements, or those of a transaction after ``begin``."""

    user: str
    database: str = "neo4j"
    read_only: bool | None = None
    impersonated: str | None = None
    metadata: dict | None = None
    timeout_s: int | None = None
    bookmarks: list | None = None
    transaction = None

    async def transact(self, *statements):
        """Commit the statements together, and return the rows of the last."""
        await self.begin()
        results = [await self.run(statement) for statement in statements]
        await self.commit()
        return results[-1]


class Bolt(Session):
    @asynccontextmanager
    async def connected(self, http_clients, bolt_url):
        async with (
            neo4j.AsyncGraphDatabase.driver(bolt_url, auth=(self.user, PASSWORD)) as driver,
            driver.session(
                database=self.database,
                default_access_mode="READ" if self.read_only else "WRITE",
                impersonated_user=self.impersonated,
                bookmarks=neo4j.Bookmarks.from_raw_values(self.bookmarks or ()),
            ) as self._session,
        ):
            yield self

    async def _send(self, request):
        try:
            return await request
        except neo4j.exceptions.Neo4jError as error:
            raise Refused(error.code, error.message) from None

    async def begin(self):
        request = self._session.begin_transaction(self.metadata, self.timeout_s)
        self.transaction = await self._send(request)

    async def run(self, text):
        query = text if self.transaction else neo4j.Query(text, self.metadata, self.timeout_s)
        result = await self._send((self.transaction or self._session).run(query))
        return await self._send(result.values())

    async def commit(self):
        await self._send(self.transaction.commit())

    async def rollback(self):
        await self._send(self.transaction.rollback())


class _Http(Session):
    """Sends its requests to the servers in turn."""

    @asynccontextmanager
    async def connected(self, http_clients, bolt_url):
        self._clients = cycle(http_clients)
        yield self

    async def _send(self, path, body=None, headers=None):
        response = await next(self._clients).request(
            "DELETE" if body is None else "POST",
            path,
            json=body and _without_nulls(body),
            headers=_without_nulls(headers or {}),
            auth=(self.user, PASSWORD),
        )
        document = response.json() if response.content else {}
        if "code" in document:
            raise Refused(document["code"], document["detail"], response.status_code)
        if errors := document.get("errors"):
            raise Refused(errors[0]["code"], errors[0]["message"], response.status_code)
        return document

    async def commit(self):
        await self._send(f"{self.transaction}/commit", {})

    async def rollback(self):
        await self._send(self.transaction)


class QueryApi(_Http):
    def _options(self):
        return {
            "accessMode": self.read_only and "READ",
            "impersonatedUser": self.impersonated,
            "txMetadata": self.metadata,
            "maxExecutionTime": self.timeout_s,
            "bookmarks": self.bookmarks,
        }

    async def begin(self):
        path = f"/db/{self.database}/query/v2/tx"
        begun = await self._send(path, self._options())
        self.transaction = f"{path}/{begun['transaction']['id']}"

    async def run(self, text):
        body = {"statement": text} | ({} if self.transaction else self._options())
        document = await self._send(self.transaction or f"/db/{self.database}/query/v2", body)
        return document["data"]["values"]


class TransactionalApi(_Http):
    async def _post(self, path, *texts):
        headers = {
            "access-mode": self.read_only and "READ",
            "max-execution-time": self.timeout_s and f"{self.timeout_s}000",
            "bookmarks": self.bookmarks and json.dumps(self.bookmarks),
        }
        ignored = {"impersonatedUser": self.impersonated, "txMetadata": self.metadata}
        body = {"statements": [{"statement": text} for text in texts], **ignored}
        return await self._send(path, body, headers)

    async def begin(self):
        path = f"/db/{self.database}/tx"
        self.transaction = f"{path}/{(await self._post(path))['commit'].split('/')[-2]}"

    async def run(self, text):
        document = await self._post(self.transaction or f"/db/{self.database}/tx/commit", text)
        return [record["row"] for record in document["results"][0]["data"]]

    async def commit(self):
        await self._post(f"{self.transaction}/commit")


class V1(_Http):
    @property
    def _path(self):
        return "/v1/cypher" if self.database == "neo4j" else f"/v1/databases/{self.database}/cypher"

    async def begin(self):
        options = {
            "timeout_ms": self.timeout_s and 1_000 * self.timeout_s,
            "metadata": self.metadata,
            "read_only": self.read_only,
            "impersonated_user": self.impersonated,
        }
        begun = await self._send(f"{self._path}/transactions", options)
        self.transaction = f"{self._path}/transactions/{begun['id']}"

    async def run(self, text):
        if self.transaction:
            options = {"transaction": self.transaction.rpartition("/")[2]}
        else:
            options = {"timeout_ms": self.timeout_s and 1_000 * self.timeout_s}
        return (await self._send(self._path, {"statement": text, **options}))["rows"]


PROTOCOLS = (Bolt, QueryApi, TransactionalApi, V1)


@asynccontextmanager
async def sessions_of(protocol, http_clients, bolt_url):
    """Yield a function that opens a session, from the arguments of :class:`Session`."""
    async with AsyncExitStack() as stack:
        yield lambda user, **options: stack.enter_async_context(
            protocol(user, **options).connected(http_clients, bolt_url)
        )


def _without_nulls(fields):
    return {name: value for name, value in fields.items() if value is not None}
