"""Access probes: find out what each client can read, write and administer, by trying it.

A probe logs in, resolves the name and authorizes its statement as the gateway does. Reads and
writes then run, and the writes are rolled back. Commands are only authorized, since cluster version
13 cannot roll them back.
"""

from collections.abc import AsyncIterator
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final, NamedTuple

from cluster_core.cluster import KotobaCluster
from cluster_core.common.reports.activity import SYSTEM_DATABASE, ClientInfo
from cluster_core.common.security.principals import Principal
from cluster_core.cypher.statements import Statement
from cluster_core.errors import Forbidden, ReadOnly

__all__ = ["KEYS", "NODES", "PASSWORD", "USERS", "Privilege", "Right", "View", "digest", "observe"]

USERS: Final = ("ada", "bob")
KEYS: Final = ("ops", "app")
PASSWORD: Final = "correct horse"
NODES: Final = ("One", "Two")
"""Each node has one of these labels, which identifies it in every copy. No rule names them."""

_READ: Final = "MATCH (n) RETURN labels(n), keys(n)"


class Right(NamedTuple):
    """Something that a client can do under the name of a database or an alias."""

    client: str
    name: str
    action: str
    """In the words of ``SHOW PRIVILEGES``."""
    node: str = ""
    key: str = ""

    def __str__(self) -> str:
        subject = ".".join(filter(None, (self.node, self.key)))
        return " ".join(filter(None, (self.client, "may", self.action, subject, "in", self.name)))


class Privilege(NamedTuple):
    """A row of ``SHOW PRIVILEGES``."""

    role: str
    access: str
    action: str
    resource: str
    graph: str
    segment: str


class Account(NamedTuple):
    roles: list[str]
    home: str


class View(NamedTuple):
    """The rights of all clients in one cluster, and what its administrator sees at that time."""

    rights: frozenset[Right]
    targets: dict[str, str]
    """The database of each name. That of a database stands for itself."""
    labels: dict[tuple[str, str], set[str]]
    """By database and node."""
    accounts: dict[str, Account]
    privileges: frozenset[Privilege]


def digest(key: str) -> bytes:
    return sha256(key.encode()).digest()


async def observe(cluster: KotobaCluster) -> View:
    async def show(statement: str, database: str = SYSTEM_DATABASE) -> list[Any]:
        return [*(await cluster.database(database).execute_cypher(statement)).rows]

    databases = [info.name for info in await cluster.databases() if info.is_live]
    aliases = await show("SHOW ALIASES FOR DATABASES YIELD name, database")
    targets = dict(zip(databases, databases, strict=True)) | dict(aliases)
    labels = {
        (database, _node_of(found)): set(found)
        for database in databases
        for found, _ in await show(_READ, database)
    }
    users = await show("SHOW USERS YIELD user, roles, home")
    accounts = {user: Account(roles, home or "neo4j") for user, roles, home in users}
    privileges = await show(f"SHOW PRIVILEGES YIELD {', '.join(Privilege._fields)}")
    rights = [
        Right(client, name, *action)
        for client, principal in (await _log_in(cluster)).items()
        for name in (SYSTEM_DATABASE, *targets)
        if principal is not None
        async for action in _Session(cluster, principal, await cluster.resolve_alias(name)).probe()
    ]
    return View(
        frozenset(rights), targets, labels, accounts, frozenset(map(Privilege._make, privileges))
    )


async def _log_in(cluster: KotobaCluster) -> dict[str, Principal | None]:
    if (anybody := cluster.authenticate_key(None)) is not None:
        return {"anybody": anybody}  # an open cluster ignores credentials
    users = {user: await cluster.log_in(user, PASSWORD, host=user) for user in USERS}
    return users | {key: cluster.authenticate_key(digest(key)) for key in KEYS}


def _node_of(labels: list[str]) -> str:
    (node,) = set(labels).intersection(NODES)
    return node


class _Session:
    """One client on one database."""

    def __init__(self, cluster: KotobaCluster, principal: Principal, database: str) -> None:
        self._name = database
        self._database = cluster.database(database)
        self._client = ClientInfo(principal.name, is_admin=principal.is_admin, principal=principal)

    async def probe(self) -> AsyncIterator[tuple[str, ...]]:
        """Yield the action, the node and the key of each right."""
        if self._name == SYSTEM_DATABASE:
            yield ("log_in",)
            if self._client.principal.may("admin", self._name):
                yield ("administer",)
            if await self._authorized("DROP USER nobody"):
                yield ("drop_user",)
            return
        if self._client.principal.may("access", self._name):
            yield ("access",)
        if await self._authorized("CREATE INDEX FOR (n:Item) ON (n.name)"):
            yield ("create_index",)
        if await self._writes("CREATE (n:Item)"):
            yield ("create_element",)
        for labels, keys in await self._read():
            node = _node_of(labels)
            yield "traverse", node
            for key in keys:
                yield "read", node, key
            if await self._writes(f"MATCH (n:{node}) DELETE n"):
                yield "delete_element", node
            if await self._writes(f"MATCH (n:{node}) SET n.salary = 0"):
                yield "set_property", node, "salary"
            if await self._writes(f"MATCH (n:{node}) SET n:Item"):
                yield "set_label", node

    async def _authorized(self, text: str) -> Statement | None:
        statement = await self._database.prepare_cypher(text)
        with suppress(Forbidden):
            statement.requirements.authorize(self._client.principal, self._name)
            return statement
        return None

    async def _read(self) -> list[Any]:
        if (statement := await self._authorized(_READ)) is None:
            return []
        return [*(await self._database.execute_cypher(statement, client=self._client)).rows]

    async def _writes(self, text: str) -> bool:
        if (statement := await self._authorized(text)) is None:
            return False
        transaction = self._database.begin_cypher(client=self._client)
        try:
            await transaction.run(statement)
        except Forbidden, ReadOnly:
            return False
        finally:
            transaction.rollback()
        return True
