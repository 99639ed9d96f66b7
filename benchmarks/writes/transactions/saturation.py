"""Sends a workload over bare Bolt connections, which cost far less CPU time than the driver.

The driver's threads cannot keep a cluster busy from the same machine. Nothing is retried.
"""

import asyncio
import time
from collections.abc import Sequence
from contextlib import closing
from random import Random
from typing import Final

from benchmarks.harness.cypher.shop import sizes
from benchmarks.writes.transactions.run import Plan, Sample
from benchmarks.writes.transactions.workloads import Workload, draw_parameters
from kotoba_server.bolt.framing import Version, chunked
from kotoba_server.bolt.handshake import MAGIC
from kotoba_server.bolt.packstream import Structure, pack

__all__ = ["saturate"]

_HELLO, _RESET, _RUN, _BEGIN, _COMMIT, _PULL = 0x01, 0x0F, 0x10, 0x11, 0x12, 0x3F
_RECORD, _FAILURE = 0x71, 0x7F
_VERSION: Final = bytes(Version(5, 0))
_MESSAGE_BYTES_MAX: Final = 1 << 20


class _Connection:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def open(self) -> None:
        self._writer.write(MAGIC + _VERSION + bytes(12))
        await self._reader.readexactly(len(_VERSION))
        await self.send(Structure(_HELLO, [{"user_agent": "benchmark", "scheme": "none"}]))

    async def send(self, *requests: Structure) -> bytes | None:
        """Await all responses, and return the failure among them, if there is one."""
        encoded = [bytearray() for _ in requests]
        for request, message in zip(requests, encoded, strict=True):
            list(pack([request], message, lambda value: value, _MESSAGE_BYTES_MAX))
        self._writer.write(b"".join(map(chunked, encoded)))
        failure, left = None, len(requests)
        while left:
            response = b""
            while size := int.from_bytes(await self._reader.readexactly(2)):
                response += await self._reader.readexactly(size)
            if response and response[1] != _RECORD:
                left -= 1
                failure = response if response[1] == _FAILURE else failure
        return failure


def saturate(plan: Plan, workload: Workload, addresses: Sequence[str], seed: int) -> Sample:
    """Spread the clients over all ``addresses``. The sample has only latencies and errors."""
    sample, end, counts = Sample(), time.monotonic() + plan.seconds, sizes(plan.scale)

    async def client(number: int) -> None:
        host, port = addresses[number % len(addresses)].split(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        connection, random = _Connection(reader, writer), Random(seed + number)
        with closing(writer):
            await connection.open()
            while (began := time.monotonic()) < end:
                transaction = random.choice(workload.transactions)
                parameters = draw_parameters(random, counts)
                requests = [Structure(_BEGIN, [{"mode": "r" if transaction.is_read else "w"}])]
                for text in transaction.statements:
                    requests.append(Structure(_RUN, [text, parameters, {}]))
                    requests.append(Structure(_PULL, [{"n": -1}]))
                failure = await connection.send(*requests)
                if failure := failure or await connection.send(Structure(_COMMIT, [])):
                    sample.errors.append(repr(failure))
                    await connection.send(Structure(_RESET, []))
                else:
                    sample.latencies_ms.append(1_000 * (time.monotonic() - began))

    async def clients() -> None:
        await asyncio.gather(*map(client, range(plan.clients)))

    asyncio.run(clients())
    return sample
