"""Tests VECTOR and UUID values in each Bolt version."""

from uuid import UUID

import pytest
import pytest_asyncio
from neo4j.vector import Vector

from kotoba_server.bolt.framing import chunked
from kotoba_server.bolt.packstream import Structure
from tests.app.bolt.test_driver import value_of
from tests.app.bolt.test_versions import driver_of
from tests.app.bolt.wire import ALL, RESET, Port, greeting, run
from tests.fuzz.runs import KEY, serving

pytestmark = pytest.mark.asyncio(loop_scope="module")

ID = UUID("550e8400-e29b-41d4-a716-446655440000")
VECTORS = {
    "vector([-128, 127], 2, INTEGER8)": Vector([-128, 127], "i8"),
    "vector([-2, 258], 2, INTEGER16)": Vector([-2, 258], "i16"),
    "vector([-2, 65538], 2, INTEGER32)": Vector([-2, 65538], "i32"),
    "vector([9223372036854775807], 1, INTEGER64)": Vector([2**63 - 1], "i64"),
    "vector([0.1, -2], 2, FLOAT32)": Vector([0.1, -2.0], "f32"),
    "vector(range(1, 4096), 4096, FLOAT64)": Vector(map(float, range(1, 4097)), "f64"),
}
WARNING = "Neo.ClientNotification.UnknownType"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with serving(keys=True) as served:
        yield served


async def test_the_driver_sends_and_receives_them(server):
    values = {**VECTORS, f"uuid('{ID}')": ID, f"[uuid('{ID}')]": [ID]}
    async with driver_of(server, 6, 1) as driver:
        for literal, value in values.items():
            statement = f"CREATE (n {{p: $p}}) RETURN [n.p = {literal}, {literal}, n]"
            is_equal, built, node = await value_of(driver, statement, p=value)
            assert repr([is_equal, built, node["p"]]) == repr([True, value, value])  # it lacks ==


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("version", [(4, 4), (5, 8), (6, 0)], ids=str)
async def test_an_older_version_gets_placeholders_and_one_warning(server, version):
    statement = f"""CREATE (n {{id: uuid('{ID}')}}) WITH n UNWIND [1, 2, 3] AS row
        RETURN vector([1], 1, INTEGER), n"""
    async with driver_of(server, *version) as driver, driver.session(fetch_size=1) as session:
        result = await session.run(statement)
        (vector, node), *_ = [record async for record in result]
        summaries = await result.consume(), await (await session.run("RETURN 1")).consume()
    placeholder = {"originalType": "VECTOR(1, INTEGER64)", "reason": "UNKNOWN_TYPE"}
    assert repr(vector) == repr(placeholder if version < (6, 0) else Vector([1], "i64"))
    assert node["id"] == {"originalType": f'UUID("{ID}")', "reason": "UNKNOWN_TYPE"}
    assert [[it.code for it in one.summary_notifications] for one in summaries] == [[WARNING], []]
    if version >= (5, 6):
        assert "03N95" in [status.gql_status for status in summaries[0].gql_status_objects]


@pytest_asyncio.fixture(loop_scope="module")
async def connect(server):
    port = Port(None, int(server[0].bolt_addresses()[0].rpartition(":")[2]))

    async def connected(major, minor):
        wire = await port.stranger(minor, major)
        assert await wire.ask(*greeting(KEY)) == ["SUCCESS", "SUCCESS"]
        return wire

    yield connected
    for close in port.closers:
        close()


def vector_of(*fields):
    return Structure(ord("V"), fields)


async def test_an_invalid_vector_fails_only_its_statement(connect):
    wire = await connect(6, 1)
    for marker, data, reason in [
        (b"\xc7", b"\0", "unknown coordinate type 'C7'"),
        (b"", b"\0", "unknown coordinate type"),
        (b"\xc6", bytes(5), "5 bytes are no whole number of FLOAT32"),
        (b"\xc6", b"\x7f\xc0\0\0", "NaN"),
        (b"\xc8", b"", "1 to 4096 coordinates"),
        (b"\xc8", bytes(4097), "4096 coordinates"),
        (b"\xc1", bytes(8 * 4097), "4096 coordinates"),
    ]:
        wire.say(run("RETURN $p", p=vector_of(marker, data)))
        kind, said = await wire.next()
        assert (kind, reason in said["message"]) == ("FAILURE", True), said
        assert await wire.ask((RESET,), run("RETURN 1"), ALL) == ["SUCCESS"] * 3


@pytest.mark.parametrize(
    ("version", "value", "reason"),
    [
        ((5, 8), vector_of(b"\xc8", b"\1"), "A VECTOR needs Bolt 6.0"),
        ((6, 0), ID, "A UUID needs Bolt 6.1"),
        ((6, 1), vector_of(b"\xc8", [1]), "invalid fields"),
    ],
)
async def test_a_value_that_the_version_lacks_is_a_violation(connect, version, value, reason):
    wire = await connect(*version)
    wire.say(run("RETURN $p", p=value))
    assert reason in (await wire.next())[1]["message"]
    assert await wire.next() == ("END", None)


async def test_a_truncated_uuid_is_a_violation(connect):
    wire = await connect(6, 1)
    wire.writer.write(chunked(b"\xb1\x10\xe0" + bytes(15)))
    assert "in the middle of a value" in (await wire.next())[1]["message"]
