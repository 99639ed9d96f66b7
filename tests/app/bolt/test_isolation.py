"""Tests that a user of one database can read or change nothing of another over Bolt.

The server and its markers are those of ``test_database_isolation.py``. The requests come from the
tables of messages, procedures and SHOW commands.
"""

import re
from contextlib import asynccontextmanager

import pytest

from cluster_core.cypher.procedures import PROCEDURES, SHOWN
from kotoba_server.bolt import messages
from kotoba_server.bolt.handshake import MAGIC
from tests.app.bolt.wire import (
    ALL,
    BEGIN,
    COMMIT,
    DISCARD,
    GOODBYE,
    HELLO,
    LOGOFF,
    LOGON,
    RESET,
    ROLLBACK,
    ROUTE,
    RUN,
    TELEMETRY,
    serving_bolt,
)
from tests.app.test_database_isolation import (
    ABSENT,
    ARGUMENTS,
    MARKER,
    OTHER,
    OWN,
    PROJECT,
    ROOT_KEY,
    call_of,
    tenancy,
)

pytestmark = pytest.mark.slow

LOGIN = {"scheme": "basic", "principal": "tenant", "credentials": "long-password"}
GREETINGS = {
    (5, 8): [(HELLO, {"user_agent": "a test"}), (LOGON, LOGIN)],
    (4, 4): [(HELLO, {"user_agent": "a test", **LOGIN})],
}
READ = "MATCH (n) RETURN n"
STATEMENTS = (READ, "CREATE ()", "SHOW INDEXES", "DROP INDEX x IF EXISTS", f"EXPLAIN {READ}")
VARYING = ("t_first", "t_last", "bookmark", "connection_id")
FORBIDDEN = "Neo.ClientError.Security.Forbidden"


def query(statement, parameters=None, **options):
    return (RUN, statement, parameters or {}, options), ALL


def conversations(**options):
    """Return message sequences that reach a graph with ``options`` in each way that Bolt has."""
    ways = [[(ROUTE, {}, [], options), *query(READ, **options)]]
    for statement in STATEMENTS:
        ways += [
            [*query(statement, **options)],
            [(RUN, statement, {}, options), (DISCARD, {"n": -1})],
            [(BEGIN, options), *query(statement), (COMMIT,)],
            [(BEGIN, options), *query(statement), (ROLLBACK,)],
        ]
    return ways


def of_sessions(**options):
    """As :func:`conversations`, with the messages that Bolt 4.4 lacks."""
    return [
        [(TELEMETRY, 0), *query(READ, **options)],
        [(LOGOFF,), (LOGON, LOGIN), *query(READ, **options)],
    ]


def uses(name):
    """Return message sequences that name a database with ``USE``."""
    ways = []
    for statement in STATEMENTS[:-1]:
        used = f"USE `{name}` {statement}"
        for session in (OWN, "system"):
            ways += [[*query(used, db=session)], [(BEGIN, {"db": session}), *query(used)]]
        ways.append([(BEGIN, {}), *query(READ), *query(used), (COMMIT,)])
    return ways


class Client:
    """A connection of the user ``tenant``."""

    def __init__(self, wire) -> None:
        self.wire = wire

    async def exchange(self, conversation) -> list[tuple[str, object]]:
        """Return all responses without their timings, and reset the connection."""
        responses = []
        for message in conversation:
            self.wire.say(message)
            while (response := await self.wire.next())[0] == "RECORD":
                responses.append(response)
            kind, metadata = response
            assert kind != "END", (message, responses)
            responses.append(
                (kind, {k: v for k, v in (metadata or {}).items() if k not in VARYING})
            )
        self.wire.say((RESET,))
        assert (await self.wire.next())[0] == "SUCCESS"
        return responses


def failures(responses) -> list[str]:
    return [
        metadata.get("neo4j_code") or metadata["code"]
        for kind, metadata in responses
        if kind == "FAILURE"
    ]


def shown(responses, name=None) -> str:
    """Return the text of the responses. Only the ``name`` that was sent may have the marker."""
    text = repr(responses) if name is None else re.sub(f"(?i){name}", "…", repr(responses))
    assert MARKER not in text.lower()
    assert not any("DatabaseError" in code for code in failures(responses)), text
    return text


@asynccontextmanager
async def connected(version=(5, 8)):
    async with tenancy() as served, serving_bolt(served.gateway) as port:
        major, minor = version
        wire = await port.open(MAGIC + bytes((0, 0, minor, major)) + bytes(12))
        assert await wire.reader.readexactly(4) == bytes((0, 0, minor, major))
        client = Client(wire)
        greeted = await client.exchange(GREETINGS[version])
        assert not failures(greeted), shown(greeted)
        yield served, client
        wire.say((GOODBYE,))
        assert await wire.next() == ("END", None)


def test_every_message_type_is_sent():
    sequences = [*GREETINGS.values(), *conversations(), *of_sessions(), [(RESET,), (GOODBYE,)]]
    assert {tag for sequence in sequences for tag, *_ in sequence} == set(messages._REQUESTS)


@pytest.mark.parametrize("version", [(5, 8), pytest.param((4, 4), marks=pytest.mark.full)])
async def test_every_message_serves_the_own_database_and_hides_the_others(version, monkeypatch):
    def ways(**options):
        return conversations(**options) + (of_sessions(**options) if version > (5, 0) else [])

    async with connected(version) as (served, client):
        placed, addresses = set(), ["one:7687", "two:7687"]

        async def ready():
            return addresses

        def holders_and_leaders(name):
            placed.add(name)
            return addresses[:1], addresses[:1]

        monkeypatch.setattr(served.cluster, "ready_bolt_addresses", ready)
        monkeypatch.setattr(served.cluster, "bolt_addresses_of", holders_and_leaders)
        for conversation in (*ways(), *ways(db=OWN), *uses(OWN)[:4]):
            responses = await client.exchange(conversation)
            shown(responses)
            assert not failures(responses), conversation
        for naming in (lambda name: ways(db=name), lambda name: ways(db=name.upper()), uses):
            for triple in zip(naming(OTHER), naming(ABSENT), naming("neo4j"), strict=True):
                other, absent, default = [await client.exchange(each) for each in triple]
                assert failures(other) == failures(default) == [FORBIDDEN], triple[0]
                shown(default)
                assert shown(other, OTHER) == shown(absent, ABSENT)
        assert placed == {OWN}, "a routing table tells where another database is"


@pytest.mark.full
async def test_a_user_gains_nothing_by_impersonation_or_from_an_earlier_login():
    async with connected() as (served, client):
        await served.cluster.execute_cypher(
            f"CREATE USER {MARKER} SET PASSWORD 'long-password' CHANGE NOT REQUIRED"
        )
        await served.cluster.execute_cypher(f"GRANT ROLE admin TO {MARKER}")
        for database in (OWN, OTHER):
            for pair in zip(
                conversations(db=database, imp_user=MARKER),
                conversations(db=database, imp_user="nobody"),
                strict=True,
            ):
                existing, unknown = [await client.exchange(each) for each in pair]
                assert failures(existing) == [FORBIDDEN], pair[0]
                assert shown(existing) == shown(unknown)
        as_root = [(LOGOFF,), (LOGON, {"scheme": "bearer", "credentials": ROOT_KEY})]
        assert MARKER in repr(await client.exchange([*as_root, *query(READ, db=OTHER)]))
        home = await client.exchange([(LOGOFF,), (LOGON, LOGIN), *query(READ)])
        assert "Item" in shown(home)
        assert failures(await client.exchange(query(READ, db=OTHER))) == [FORBIDDEN]


async def test_listings_and_errors_show_nothing_of_another_database():
    async with connected() as (served, client):
        other = served.known[OTHER]
        known = {"cid": other.node, "id": other.transaction}
        for statement in (
            *(f"SHOW {name.upper()} YIELD *" for name in SHOWN),
            "TERMINATE TRANSACTION $id YIELD username, message",
            "MATCH (n) WHERE elementId(n) = $cid DETACH DELETE n",
            "MATCH (n) WHERE id(n) >= 0 RETURN n",
            "MATCH (n:Zqxk {zqxk: 1})-[:zqxk]->() RETURN n",  # a notification may suggest a name
            "PROFILE MATCH (n) RETURN count(n)",
            "CALL { USE neo4j MATCH (n) RETURN n } RETURN n",
            "DROP DATABASE neo4j",
        ):
            for database in (OWN, "system", "neo4j"):
                shown(await client.exchange(query(statement, known, db=database)))
                shown(await client.exchange([(BEGIN, {"db": database}), *query(statement, known)]))
        listed = await client.exchange(query("SHOW DATABASES YIELD name"))
        assert [row for kind, row in listed if kind == "RECORD"] == [[OWN], ["system"]]


@pytest.mark.full
async def test_every_procedure_stays_in_its_database():
    async with connected() as (_, client):
        succeeded = 0
        for procedure in PROCEDURES.values():
            if procedure.name.startswith("gds.graph."):
                await client.exchange(query(PROJECT))
            call = call_of(procedure, ARGUMENTS)
            own = await client.exchange(query(call))
            shown(own)
            succeeded += not failures(own)
            for name in (OTHER, "neo4j"):
                refused = await client.exchange(query(call, db=name))
                shown(refused, OTHER)
                assert failures(refused) == [FORBIDDEN] or procedure.privilege is None, call
        assert succeeded > len(PROCEDURES) / 2
