"""The seeded fuzzing loop, and the in-process server that it tests.

Each fuzzer runs a fixed number of cases, unless ``KOTOBA_FUZZ_SECONDS`` sets a duration.
``KOTOBA_FUZZ_FIRST`` sets the first seed, in place of ``KOTOBA_TEST_SEED``.
"""

import asyncio
import logging
import os
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final
from unittest.mock import patch

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, KeyConfig, LimitConfig
from cluster_core.topology.membership import bootstrap
from kotoba_server.bolt.connection import BoltConnection
from kotoba_server.daemon.dev_cluster import free_ports
from kotoba_server.gateway.access import digest_of
from kotoba_server.gateway.main import create_app
from kotoba_server.peers.transport import HttpTransport
from tests.seeds import SEED, parse_seed

__all__ = ["FIRST", "KEY", "SECONDS", "fuzz", "serving"]

SECONDS: Final = float(os.environ.get("KOTOBA_FUZZ_SECONDS", "0"))
FIRST: Final = parse_seed(os.environ.get("KOTOBA_FUZZ_FIRST", str(SEED)))
RUN_S: Final = 20.0
KEY: Final = "k" * 64


class _Faults(logging.Handler):
    """Collects logged errors, except the RPC layer's reports of unreadable peer messages."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.seen: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        if record.name not in ("kotoba.relay", "kotoba.rpc") or record.exc_info:
            self.seen.append(logging.Formatter().format(record))


async def fuzz(run: Callable[[random.Random], Awaitable[None]], *, cases: int) -> None:
    """Call ``run`` with consecutive seeds: ``cases`` times, or for ``SECONDS`` if that is set."""
    faults, root = _Faults(), logging.getLogger()
    others, root.handlers = root.handlers, [faults]  # pytest's would keep every line
    seed, began = FIRST, time.monotonic()
    try:
        while (time.monotonic() < began + SECONDS) if SECONDS else (seed < FIRST + cases):
            async with asyncio.timeout(RUN_S):
                await run(random.Random(seed))
            assert not faults.seen, "\n".join(faults.seen)
            seed += 1
    except BaseException as error:
        error.add_note(f"again: KOTOBA_TEST_SEED={FIRST}, or this case: make fuzz FIRST={seed}")
        raise
    finally:
        root.handlers = others
    print(f"{seed - FIRST} runs, {(seed - FIRST) / (time.monotonic() - began):.0f}/s")


@asynccontextmanager
async def serving(*, keys: bool, **limits: Any) -> AsyncIterator[tuple[KotobaCluster, str]]:
    """Yield an in-process one-server cluster and its HTTP address. It also serves Bolt."""
    address, bolt_address = (f"127.0.0.1:{port}" for port in free_ports(2))
    transport = HttpTransport(random=random.Random(0))
    config = ClusterConfig(
        partition_count=4,
        limits=LimitConfig(
            key_requests_per_s_max=1 << 30,
            key_bytes_per_s_max=1 << 40,
            key_idempotency_max=1 << 30,
            **limits,
        ),
        keys=KeyConfig(admin=digest_of(KEY) if keys else b"", password_cost=2),
    )
    cluster = KotobaCluster("node1", config, bolt_address=bolt_address, transport=transport)
    transport.app = gateway = create_app(cluster)
    await transport.bind(address)
    await transport.bind_beside(bolt_address, partial(BoltConnection, gateway))
    await cluster.start(address)
    try:
        with patch.object(bootstrap, "PATIENCE_S", 0.0):  # no cluster searches for this server
            await cluster.ready()
        yield cluster, address
    finally:
        await cluster.stop()
