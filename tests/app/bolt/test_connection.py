"""Tests Bolt connections on a socket, against a fake database."""

import asyncio
import logging
import re
from collections.abc import AsyncIterator
from functools import partial
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from cluster_core import errors
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.statements import CypherResult
from kotoba_server.audit import AUDIT_LOG
from kotoba_server.bolt import connection
from kotoba_server.bolt.connection import GREETING_BYTES_MAX, HELD_S_MAX
from kotoba_server.bolt.framing import NOOP
from kotoba_server.bolt.handshake import MAGIC
from kotoba_server.bolt.packstream import Structure
from kotoba_server.bolt.summaries import RECEIVE_TIMEOUT_S
from kotoba_server.gateway.main import Gateway, create_app
from kotoba_server.gateway.neo4j.errors import code_of, message_of
from kotoba_server.http.connections import HEAD_S_MAX, IDLE_S_MAX, IDLE_S_MIN
from tests.app.bolt.wire import (
    ALL,
    BEGIN,
    COMMIT,
    HELLO,
    LOGOFF,
    RESET,
    ROUTE,
    RUN,
    Message,
    Port,
    Wire,
    framed,
    greeting,
    handshake,
    run,
    serving_bolt,
)
from tests.app.fake_database import FakeDatabase
from tests.app.gateway.test_access import ROLES_OF_KEYS, add_key
from tests.app.sample_graph import TIMESTAMP
from tests.waiting import idle

OK, IGNORED = "SUCCESS", "IGNORED"
INVALID = "ClientError.Request.Invalid"
UNAUTHORIZED = "ClientError.Security.Unauthorized"
BUSY = "TransientError.Request.NoThreadsAvailable"
TIMED_OUT = "ClientError.Transaction.TransactionTimedOut"
IN_DOUBT = "DatabaseError.Transaction.TransactionCommitFailed"


@pytest.fixture
def database(database: FakeDatabase) -> FakeDatabase:
    """With a key for each role, of the role's name."""
    for role in ROLES_OF_KEYS:
        add_key(database, role, role)
    return database


@pytest.fixture
async def port(gateway: Gateway) -> AsyncIterator[Port]:
    async with serving_bolt(gateway) as served:
        yield served


def limited(**limits: int) -> Gateway:
    database = FakeDatabase(LimitConfig(**limits))
    add_key(database, "writer", "writer")
    return create_app(database)


def asked(database: FakeDatabase) -> list[Any]:
    return [what for what, _ in database.calls]


async def until_asked(database: FakeDatabase, what: str) -> None:
    async with asyncio.timeout(10):
        while what not in asked(database):  # noqa: ASYNC110
            await asyncio.sleep(0.001)


async def pass_time(port: Port, seconds: float) -> None:
    await port.server.connections.close_overdue(asyncio.get_running_loop().time() + seconds)


async def test_a_client_of_another_protocol_is_refused(port: Port) -> None:
    assert await (await port.open(MAGIC + bytes((0, 0, 0, 3)) * 4)).reader.read() == bytes(4)
    assert b"is for Bolt" in await (await port.open(b"GET / HTTP/1.1\r\n\r\n")).reader.read()
    assert await (await port.open(b"\x16\x03\x01")).reader.read() == b""


async def test_requests_may_be_pipelined_or_sent_byte_by_byte(port: Port) -> None:
    data = handshake() + framed(*greeting("reader"), run("RETURN", a=[1.5, "é"]), ALL)
    slow = await port.open()
    for byte in data:
        slow.writer.write(bytes([byte]))
        await asyncio.sleep(0)
    for wire in (slow, await port.open(data)):
        await wire.reader.readexactly(4)
        answers = [await wire.next() for _ in range(5)]
        assert answers[3] == ("RECORD", [[1.5, "é"]])
        assert answers[4][1]["bookmark"].startswith("kotoba:")


async def test_the_first_version_authenticates_in_hello_and_uses_legacy_codes(port: Port) -> None:
    wire = await port.stranger(minor=0)
    wire.say((HELLO, {"scheme": "basic", "credentials": "reader"}), run("CREATE"))
    assert (await wire.next())[0] == OK
    assert (await wire.next())[1]["code"] == "Neo.ClientError.Security.Forbidden"


@pytest.mark.parametrize("key", ["", "unknown"])
async def test_requests_without_an_api_key_are_refused(
    port: Port, database: FakeDatabase, key: str, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.INFO, AUDIT_LOG):
        outcomes = await (await port.stranger()).ask(*greeting(key), (RESET,), run("RETURN"))
    assert outcomes == [OK, UNAUTHORIZED, "END", "END"]
    assert [(one.method, one.outcome) for one in caplog.records] == [("BOLT", "unauthorized")]  # type: ignore[attr-defined]
    assert await (await port.stranger()).ask(greeting(key)[0], run("RETURN")) == [OK, INVALID]
    assert await (await port.client("admin")).ask((LOGOFF,), run("RETURN")) == [OK, INVALID]
    assert not database.calls


@pytest.mark.parametrize("begin", [(), ((BEGIN, {}),)], ids=["by itself", "in a transaction"])
async def test_a_statement_requires_the_role_for_its_access_mode(
    port: Port, begin: tuple[Message, ...], caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.INFO, AUDIT_LOG):
        for rank, role in enumerate(ROLES_OF_KEYS):
            for needed, statement in enumerate(("RETURN", "CREATE", "DROP")):
                *_, outcome = await (await port.client(role)).ask(*begin, run(statement))
                assert outcome == (OK if rank >= needed else "ClientError.Security.Forbidden")
    assert [one.message for one in caplog.records] == ["refused"] * 3 + ["administration"]


async def test_a_key_that_is_revoked_commits_nothing(port: Port, database: FakeDatabase) -> None:
    wire = await port.client("writer")
    assert await wire.ask((BEGIN, {}), run("CREATE"), ALL) == [OK] * 3
    database.api_keys = {d: key for d, key in database.api_keys.items() if key.role != "writer"}
    assert await wire.ask((COMMIT,), run("RETURN")) == [UNAUTHORIZED, "END"]
    assert "commit" not in asked(database)


async def test_an_isolated_server_returns_only_committed_rows(
    port: Port, database: FakeDatabase
) -> None:
    reader, writer = await port.client("reader"), await port.client("writer")
    assert await reader.ask(run("RETURN")) + await writer.ask(run("CREATE")) == [OK, OK]
    database.cut_off = True
    assert await reader.ask(ALL) == ["TransientError.General.DatabaseUnavailable"]
    assert await writer.ask(ALL) == [OK]


@pytest.mark.slow
async def test_a_key_has_the_same_limits_as_over_http() -> None:
    async with serving_bolt(limited(key_reads_max=1)) as port:
        first, second = await port.client("writer"), await port.client("writer")
        assert await first.ask((BEGIN, {}), run("RETURN"), ALL) == [OK] * 3
        assert await second.ask(run("RETURN"), ALL) == [BUSY, IGNORED]
        assert await first.ask((COMMIT,)) == [OK]
        assert await second.ask((RESET,)) + await second.ask(run("RETURN")) == [OK, OK]
    async with serving_bolt(limited(key_requests_per_s_max=1)) as port:
        assert BUSY in await (await port.client("writer")).ask(*[run("RETURN"), ALL] * 30)
    async with serving_bolt(limited(key_bytes_per_s_max=1_024)) as port:
        assert await (await port.client("writer")).ask(run("x" * 50_000)) == [BUSY]


@pytest.mark.parametrize(
    ("error", "of_a_commit", "else_"),
    [
        (errors.Conflict, "TransientError.Transaction.Outdated", None),
        (errors.NoLeader, "TransientError.Cluster.NoLeaderAvailable", None),
        (errors.Unavailable, "TransientError.General.DatabaseUnavailable", None),
        (errors.Overloaded, BUSY, None),
        (errors.ReadOnly, "ClientError.General.ForbiddenOnReadOnlyDatabase", None),
        (errors.AlreadyExists, "ClientError.Schema.ConstraintValidationFailed", None),
        (errors.OutcomeUnknown, IN_DOUBT, TIMED_OUT),
        (partial(errors.TooLarge, name="timeout_ms"), TIMED_OUT, None),
        (errors.Unreachable, IN_DOUBT, "TransientError.General.DatabaseUnavailable"),
        (ZeroDivisionError, IN_DOUBT, "DatabaseError.General.UnknownError"),
    ],
)
async def test_drivers_are_told_to_retry_only_what_is_certainly_not_committed(
    port: Port, database: FakeDatabase, error: type[Exception], of_a_commit: str, else_: str | None
) -> None:
    wires = [await port.client("writer") for _ in range(4)]
    for wire in wires[:2]:
        assert await wire.ask((BEGIN, {})) == [OK]
    database.failure = error("as it was told")
    assert await wires[0].ask((COMMIT,)) == [of_a_commit]
    assert await wires[1].ask(run("CREATE"), (COMMIT,)) == [else_ or of_a_commit, IGNORED]
    assert await wires[2].ask(run("CREATE")) == [of_a_commit]
    assert await wires[3].ask(run("RETURN")) == [else_ or of_a_commit]


@pytest.mark.parametrize(
    ("message", "code"),
    [
        ((RUN, "CREATE", {}, {"mode": "r"}), "Statement.AccessMode"),
        ((BEGIN, {"db": "other"}), "Database.DatabaseNotFound"),
        ((ROUTE, {}, [], {"db": "other"}), "Database.DatabaseNotFound"),
        ((RUN, "RETURN", {}, {"db": "system"}), "Statement.SemanticError"),
        ((BEGIN, {"imp_user": "admin"}), "Security.Forbidden"),
        ((BEGIN, {"bookmarks": ["FB:kcwQ"]}), "Transaction.InvalidBookmark"),
        (run("RETURN", a=Structure(ord("X"), (1, 1.0, 2.0))), "Statement.ArgumentError"),
        (run("RETURN", a=Structure(ord("t"), (-1,))), "Statement.ArgumentError"),
        (run("RETURN", a=Structure(ord("i"), (0, 0, "../x"))), "Statement.ArgumentError"),
    ],
)
async def test_an_unsupported_request_is_refused_and_the_connection_stays_open(
    port: Port, database: FakeDatabase, message: Message, code: str
) -> None:
    wire = await port.client("admin")
    assert await wire.ask(message, message) == [f"ClientError.{code}", IGNORED]
    assert not database.calls
    assert await wire.ask((RESET,), run("RETURN")) == [OK, OK]


async def test_bookmarks_map_to_sessions_and_timeouts_are_capped(
    port: Port, database: FakeDatabase
) -> None:
    wire = await port.client("writer")
    wire.say(run("CREATE"), ALL)
    *_, (_, summary) = [await wire.next() for _ in range(3)]
    bookmarks = ["kotoba:1.00000", summary["bookmark"]]
    await wire.ask((BEGIN, {"bookmarks": bookmarks, "tx_timeout": 1 << 40, "db": "neo4j"}))
    assert database.calls[-1][1].pop("client").username == "writer"
    assert database.calls[-1][1] == {
        "as_of": None,
        "read_only": False,
        "consistency": "strong",
        "session": TIMESTAMP,
        "max_staleness_ms": None,
        "timeout_ms": 3_600_000,
        "eager_constraints": True,
        "integer_ids": True,
        "stream": True,
        "isolation": None,
    }


async def test_a_reset_ends_a_read_at_once_and_waits_for_a_write(
    port: Port, database: FakeDatabase
) -> None:
    database.cypher_may_end.clear()
    reader, writer = await port.client("reader"), await port.client("writer")
    for wire, statement in ((writer, "CREATE"), (reader, "RETURN")):
        wire.say(run(statement), ALL)
        await until_asked(database, statement)
        wire.say((RESET,))
    answers = [await reader.next() for _ in range(3)]
    assert [kind for kind, _ in answers] == ["FAILURE", IGNORED, OK]
    assert "transaction has been terminated" in answers[0][1]["message"]
    database.cypher_may_end.set()
    assert [(await writer.next())[0] for _ in range(3)] == [OK, IGNORED, OK]


async def test_a_disconnect_rolls_back_the_transaction(port: Port, database: FakeDatabase) -> None:
    wire = await port.client("writer")
    await wire.ask((BEGIN, {}), run("CREATE"))
    wire.writer.close()
    await until_asked(database, "rollback")


async def test_the_message_size_limit_is_lower_before_authentication(port: Port) -> None:
    stranger, client = await port.stranger(), await port.client("reader")
    stranger.writer.write((GREETING_BYTES_MAX + 1).to_bytes(2))
    assert "exceeds 20480 bytes" in (await stranger.next())[1]["message"]
    assert await (await port.stranger()).ask((HELLO, {"a": [0] * 200}), ALL) == [INVALID, "END"]
    assert await client.ask(run("RETURN"), ALL, run("x" * (5 << 20)), ALL) == [
        OK,
        OK,
        INVALID,
        "END",
    ]


async def test_a_client_may_finish_sending_a_refused_message(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A driver reads nothing until it has sent the whole message, however long that takes."""
    checks = []
    call_later = asyncio.get_running_loop().call_later

    def note_checks(delay, callback, *arguments, **options):
        if getattr(callback, "__name__", "") != "_linger":
            return call_later(delay, callback, *arguments, **options)
        return checks.append(partial(callback, *arguments))

    client, message = await port.client("reader"), framed(run("x" * (6 << 20)))
    (served,) = port.server.connections.pooled
    monkeypatch.setattr(served, "_loop", Mock(wraps=served._loop, call_later=note_checks))
    client.writer.write(message[: 5 << 20])
    assert (await client.next())[0] == "FAILURE"
    client.writer.write(message[5 << 20 :])
    while not checks or served._received < len(message):
        await idle(0.01)
    await pass_time(port, HEAD_S_MAX + 1)
    checks.pop()()
    assert not served.transport.is_closing()
    checks.pop()()
    assert served.transport.is_closing()


@pytest.mark.parametrize(("own", "told"), [("node1:7687", "node1:7687"), ("0.0.0.0:1", "db:2")])
async def test_the_routing_table_lists_reachable_addresses(
    port: Port, database: FakeDatabase, monkeypatch: pytest.MonkeyPatch, own: str, told: str
) -> None:
    monkeypatch.setattr(database, "ready_bolt_addresses", AsyncMock(return_value=[own]))
    wire = await port.client("reader")
    wire.say((ROUTE, {"address": "db:2"}, [], {}))
    assert [one["addresses"] for one in (await wire.next())[1]["rt"]["servers"]] == [[told]] * 3


async def test_each_connection_state_has_its_own_time_limit(port: Port) -> None:
    silent, stranger = await port.open(), await port.stranger()
    pooled, holding = await port.client("reader"), await port.client("reader")
    await holding.ask((BEGIN, {}))
    await pass_time(port, HEAD_S_MAX + 1)
    assert [await wire.next() for wire in (silent, stranger)] == [("END", None)] * 2
    await pass_time(port, IDLE_S_MAX + 1)
    assert await holding.ask(run("RETURN")) == [OK]
    await pass_time(port, HELD_S_MAX + 1)
    assert await holding.next() == ("END", None)
    assert await pooled.ask(run("RETURN")) == [OK]


async def test_unauthenticated_connections_are_evicted_first_and_transactions_never(
    gateway: Gateway,
) -> None:
    async with serving_bolt(gateway, places=3) as port:
        holding, pooled = await port.client("reader"), await port.client("reader")
        await holding.ask((BEGIN, {}))
        for wire in (await port.stranger(), pooled):
            await asyncio.sleep(1.5 * IDLE_S_MIN)
            await (await port.client("reader")).ask((BEGIN, {}))
            assert await wire.next() == ("END", None)
        assert await holding.ask((COMMIT,)) == [OK]


@pytest.mark.slow
async def test_unread_responses_pause_the_output() -> None:
    gateway = limited(key_bytes_per_s_max=1 << 40)
    async with serving_bolt(gateway) as port:
        wire = await port.client("writer")
        wire.writer.write(framed(run("RETURN", a=bytes(500_000)), ALL) * 100)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(wire.writer.drain(), 0.3)
        assert isinstance(gateway.database, FakeDatabase)
        assert len(gateway.database.calls) < 60
        wire.writer.transport.abort()


async def test_a_stopping_server_lets_a_transaction_commit(port: Port) -> None:
    pooled, holding = await port.client("writer"), await port.client("writer")
    await holding.ask((BEGIN, {}), run("CREATE"), ALL)
    draining = asyncio.ensure_future(port.server.drain(lambda: 0))
    assert await pooled.next() == ("END", None)
    assert await holding.ask((COMMIT,)) == [OK]
    assert await holding.next() == ("END", None)
    await draining


@pytest.fixture
def large_messages(database):
    database.config = ClusterConfig()


@pytest.mark.usefixtures("large_messages")
@pytest.mark.parametrize("behind", [b"", framed(run("RETURN", a=bytes(200_000)))[:-9]], ids=len)
async def test_a_large_message_keeps_its_connection_while_it_is_executed(port, database, behind):
    database.cypher_may_end.clear()
    wire = await port.client("writer")
    wire.writer.write(framed(run("CREATE", a=bytes(100_000)), ALL) + behind)
    await until_asked(database, "CREATE")
    for seconds in (1, 60):
        await pass_time(port, seconds)
    database.cypher_may_end.set()
    assert [(await wire.next())[0] for _ in range(3)] == [OK, "RECORD", OK]


@pytest.mark.usefixtures("large_messages")
async def test_a_reset_behind_a_large_message_interrupts_it(port, database):
    database.cypher_may_end.clear()
    wire = await port.client("reader")
    wire.say(run("RETURN", a=bytes(100_000)), ALL)
    await until_asked(database, "RETURN")
    wire.say((RESET,))
    assert [(await wire.next())[0] for _ in range(3)] == ["FAILURE", IGNORED, OK]


async def test_a_client_that_stalls_inside_a_message_is_disconnected(port):
    wire = await port.client("reader")
    wire.writer.write(framed(run("RETURN"), ALL) + framed(run("RETURN"))[:-3])
    assert [(await wire.next())[0] for _ in range(3)] == [OK, "RECORD", OK]
    for seconds in (1, 60):
        await pass_time(port, seconds)
    assert await wire.next() == ("END", None)


LARGE_RESULT_ROWS = 1_000


async def start_large_result(port: Port, gateway: Gateway) -> Wire:
    """Request far more rows than the socket buffers hold, and read only the first."""

    async def execute(*_arguments, **_options):
        rows = [[bytes(100_000)]] * LARGE_RESULT_ROWS
        return CypherResult(columns=["a"], rows=rows, access="read", timestamp=TIMESTAMP)

    gateway.database.execute_cypher = execute
    wire = await port.client("writer")
    wire.say(run("RETURN"), ALL)
    assert [(await wire.next())[0] for _ in range(2)] == [OK, "RECORD"]
    await until_output_blocks(port)
    return wire


async def until_output_blocks(port: Port) -> None:
    (served,) = port.server.connections._connected
    async with asyncio.timeout(30):
        before = None
        while (now := served.transport.progress()) != before or not now[1]:
            before = now
            await idle(0.1)


@pytest.mark.slow
async def test_a_slow_reader_gets_all_rows_and_counts_against_its_key(monkeypatch):
    # The server's own periodic check would record the progress at the real time, minutes earlier.
    monkeypatch.setattr("kotoba_server.http.server.CHECK_TICKS", 1 << 30)
    gateway = limited(key_bytes_per_s_max=1 << 40, key_reads_max=1)
    async with serving_bolt(gateway) as port:
        wire = await start_large_result(port, gateway)
        for step in range(3):
            await pass_time(port, step * (HELD_S_MAX - 60))
            await pass_time(port, (step + 1) * (HELD_S_MAX - 60))
            assert {(await wire.next())[0] for _ in range(100)} == {"RECORD"}
            await until_output_blocks(port)
        assert await (await port.stranger()).ask(*greeting("writer")) == [OK, BUSY]
        assert {(await wire.next())[0] for _ in range(LARGE_RESULT_ROWS - 301)} == {"RECORD"}
        assert (await wire.next())[0] == OK


async def test_a_client_that_stops_reading_is_disconnected():
    gateway = limited(key_bytes_per_s_max=1 << 40)
    async with serving_bolt(gateway) as port:
        wire = await start_large_result(port, gateway)
        for seconds in (0, HELD_S_MAX + 1):
            await pass_time(port, seconds)
        while (kind := (await wire.next())[0]) == "RECORD":
            pass
        assert kind == "END"


async def test_keep_alives_are_sent_while_a_request_is_received_or_executed(
    port, database, monkeypatch
):
    monkeypatch.setattr(connection, "KEEP_ALIVE_S", 0.01)
    wire = await port.stranger()
    wire.say(*greeting("writer"))
    hints = (await wire.next())[1]["hints"]
    assert hints["connection.recv_timeout_seconds"] == RECEIVE_TIMEOUT_S
    assert (await wire.next())[0] == OK
    database.cypher_may_end.clear()
    request = framed(run("CREATE"), ALL)
    async with asyncio.timeout(10):
        for part in (request[:5], request[5:]):
            wire.writer.write(part)
            assert await wire.reader.readexactly(10) == 5 * NOOP
    database.cypher_may_end.set()
    assert [(await wire.next())[0] for _ in range(3)] == [OK, "RECORD", OK]


async def test_version_4_0_gets_no_keep_alives(port, database, monkeypatch):
    monkeypatch.setattr(connection, "KEEP_ALIVE_S", 0.01)
    old, new = await port.stranger(0, 4), await port.stranger(1, 4)
    for wire in (old, new):
        assert await wire.ask((HELLO, {"credentials": "writer"})) == [OK]
    database.cypher_may_end.clear()
    async with asyncio.timeout(10):
        for wire in (old, new):
            wire.say(run("CREATE"))
        assert await new.reader.readexactly(10) == 5 * NOOP
        database.cypher_may_end.set()
        assert await old.reader.readexactly(2) != NOOP


async def test_version_4_3_gets_a_plain_agent_and_names_the_database_in_route(port):
    wire = await port.stranger(3, 4)
    wire.say((HELLO, {"credentials": "reader"}), (ROUTE, {}, [], "system"))
    greeted = (await wire.next())[1]
    assert re.fullmatch(r"Neo4j/5\.26\.0-Kotoba-[0-9.]+", greeted["server"])
    assert re.fullmatch("bolt-[0-9]+", greeted["connection_id"])
    assert (await wire.next())[1]["rt"]["db"] == "system"


@pytest.mark.parametrize(
    ("preferred", "readers", "writers"),
    [(("ab", "b"), "ab", "b"), (("ab", ""), "ab", "ab"), (("", ""), "abc", "abc")],
)
@pytest.mark.parametrize("named", [{"db": "shop"}, {"db": "neo4j"}, {}])
async def test_the_routing_table_prefers_holders_and_leaders(
    port, database, monkeypatch, named, preferred, readers, writers
):
    monkeypatch.setattr(database, "find_database", AsyncMock())
    monkeypatch.setattr(database, "ready_bolt_addresses", AsyncMock(return_value=[*"abc"]))
    monkeypatch.setattr(database, "bolt_addresses_of", lambda _: tuple(map(list, preferred)))
    wire = await port.client("reader")
    wire.say((ROUTE, {}, [], named))
    servers = (await wire.next())[1]["rt"]["servers"]
    roles = {entry["role"]: "".join(entry["addresses"]) for entry in servers}
    assert roles == {"ROUTE": "abc", "READ": readers, "WRITE": writers}


@pytest.mark.parametrize("name", ["neo4j", "Neo4j", "system"])
async def test_the_routing_table_names_the_requested_database(port, name):
    wire = await port.client("reader")
    wire.say((ROUTE, {}, [], {"db": name}))
    assert (await wire.next())[1]["rt"]["db"] == name


@pytest.mark.parametrize(
    ("agents", "home"),
    [
        ({"user_agent": "shop/1", "bolt_agent": {"product": "neo4j-python/6.0.0"}}, "absent"),
        ({"user_agent": "neo4j-javascript/4.4.11"}, None),
        ({"user_agent": "shop/1", "bolt_agent": {"product": "neo4j-java/5.28.0"}}, "neo4j"),
        ({"user_agent": 7, "bolt_agent": []}, "neo4j"),
    ],
)
async def test_the_home_database_is_named_only_to_drivers_that_need_the_name(port, agents, home):
    wire = await port.stranger()
    assert await wire.ask((HELLO, agents), greeting("reader")[1]) == [OK, OK]
    wire.say((ROUTE, {}, [], {}))
    assert (await wire.next())[1]["rt"].get("db", "absent") == home


@pytest.mark.parametrize(("minor", "has_statuses"), [(4, False), (6, True)])
async def test_statuses_are_sent_from_version_5_6(port, minor, has_statuses):
    wire = await port.stranger(minor)
    wire.say(*greeting("reader"), run("RETURN"), ALL)
    *_, (_, summary) = [await wire.next() for _ in range(5)]
    assert ("statuses" in summary) == has_statuses


def test_an_unknown_outcome_does_not_advise_a_header_that_bolt_lacks():
    error = errors.OutcomeUnknown("not decided in time; retry with the same Idempotency-Key")
    message = message_of(error, code_of(error, commits=True))
    assert message == "It is not known whether this was committed: not decided in time"
