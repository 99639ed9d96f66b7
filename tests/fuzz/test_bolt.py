"""Fuzzes the Bolt port.

No input may cause an internal error, leave the connection hanging, or return records without a
valid key. The next valid client must be served.
"""

import asyncio
import random
from contextlib import suppress
from typing import Any, Final

import pytest

from kotoba_server.bolt.framing import chunked
from kotoba_server.bolt.packstream import Structure
from tests.app.bolt import wire
from tests.app.bolt.wire import ALL, Message, Wire, framed, greeting, handshake, packed
from tests.fuzz.mutation import mutated_bytes, mutated_value
from tests.fuzz.runs import KEY, fuzz, serving

OPTIONS: Final = {"db": "neo4j", "mode": "w", "tx_timeout": 2_000, "bookmarks": ["kotoba:1.00000"]}
STATEMENTS: Final = (
    "RETURN $a AS a, [$a, {a: $a}]",
    "UNWIND range(1, 5) AS n RETURN n, $a",
    "CREATE p = (:A {a: $a})-[:T]->(:B) RETURN p",
    "MATCH (n:A {a: $a}) WITH n LIMIT 2 DETACH DELETE n RETURN n",
    "PROFILE MATCH (n)-[r]->() RETURN r LIMIT 2",
)
TEMPORAL: Final[dict[str, list[Any]]] = {
    "D": [5_000],
    "t": [1],
    "T": [1, 3_600],
    "d": [1, 2],
    "I": [1, 2, 3_600],
    "i": [1, 2, "Europe/Berlin"],
    "E": [1, 2, 3, 4],
}
OTHERS: Final[tuple[Message, ...]] = (
    *((tag,) for tag in (wire.RESET, wire.COMMIT, wire.ROLLBACK, wire.LOGOFF, wire.GOODBYE)),
    (wire.DISCARD, {"n": 1, "qid": 0}),
    (wire.TELEMETRY, 1),
    (wire.ROUTE, {"address": "a:1"}, [], {"db": "neo4j"}),
    *greeting(KEY),
)


def _talk(chance: random.Random) -> list[Message]:
    """Return a plausible driver conversation, sometimes with a stray message."""
    tag, fields = chance.choice(list(TEMPORAL.items()))
    odd = [mutated_value(chance, field) if chance.random() < 0.3 else field for field in fields]
    value = chance.choice((1, "é", [1.5, None], {"b": b"\0"}, Structure(ord(tag), odd)))
    said: list[Message] = [(wire.RUN, chance.choice(STATEMENTS), {"a": value}, OPTIONS)]
    said += [(wire.PULL, {"n": 2})] * (chance.random() < 0.3) + [ALL]
    if chance.random() < 0.5:
        said = [(wire.BEGIN, OPTIONS), *said * chance.randint(1, 3), (wire.COMMIT,)]
    if chance.random() < 0.3:
        said.insert(chance.randrange(len(said) + 1), chance.choice(OTHERS))
    return said


def _bytes_of(chance: random.Random, message: Message) -> bytes:
    """Encode a message, occasionally with mutated values, payload bytes or framing."""
    tag, *fields = message
    with suppress(OverflowError, TypeError, ValueError):  # a mutant may not be encodable
        match chance.randrange(20):
            case 0 | 1:
                return framed((tag, *mutated_value(chance, fields)))
            case 2:
                return chunked(mutated_bytes(chance, packed(Structure(tag, fields))))
            case 3:
                return mutated_bytes(chance, framed(message))
        return framed(message)
    return b""


@pytest.mark.slow
@pytest.mark.parametrize("key", [KEY, "wrong"], ids=["a key", "none"])
async def test_fuzzed_driver_messages_are_handled(key: str) -> None:
    async with serving(keys=True) as (cluster, _):
        (address,) = cluster.bolt_addresses()

        async def run(chance: random.Random) -> None:
            said = [*greeting(key), *(one for one in _talk(chance) if one not in greeting(KEY))]
            said += _talk(chance) if key == KEY else []
            first = handshake(chance.choice((0, 1, 4, 8, 8, 8)))
            if chance.random() < 0.05:
                first = mutated_bytes(chance, first)
            kinds = await _answers(address, first + b"".join(_bytes_of(chance, m) for m in said))
            assert key == KEY or "RECORD" not in kinds
            honest = handshake() + framed(*greeting(KEY), wire.run("RETURN 1"), ALL)
            assert "RECORD" in await _answers(address, honest)

        await fuzz(run, cases=250)


async def _answers(address: str, sent: bytes) -> list[str]:
    """Send ``sent`` and GOODBYE, and return the kinds of the responses until the server closes."""
    client = Wire(*await asyncio.open_connection(*address.split(":")))
    client.writer.write(sent + framed((wire.GOODBYE,)))
    # The server may be waiting for the rest of a message.
    later = asyncio.get_running_loop().call_later(0.1, _pad, client)
    kinds: list[str] = []
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        if (await client.reader.readexactly(4))[0] == 0:
            while (kind := (await client.next())[0]) != "END":
                kinds.append(kind)
    later.cancel()
    client.writer.close()
    return kinds


def _pad(client: Wire) -> None:
    """Send enough zeros to finish any chunk, then so many empty chunks that the server closes."""
    if not client.writer.is_closing():
        client.writer.write(bytes(1 << 17))
