"""Connection draining: lets the clients of a stopping server finish what they have begun.

The server hands over its leaderships first, so that no redirect leads to it. It then refuses new
work, but keeps its HTTP port open for its peers and for the requests of open transactions.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from cluster_core.common.scheduling.deadlines import now, within

if TYPE_CHECKING:
    from cluster_core.cluster import KotobaCluster
    from kotoba_server.gateway.main import Gateway
    from kotoba_server.http.server import EmbeddedServer

__all__ = ["DRAINED", "DRAIN_REQUEST", "DRAIN_S", "STOP_S_MAX", "drain"]

DRAIN_S: Final = 20.0
"""Time for requests, open transactions and results to finish."""
COMMITS_S: Final = 5.0
"""Further time for the commits under way, once all other transactions are rolled back."""
STOP_S_MAX: Final = DRAIN_S + COMMITS_S + 10.0
"""With the leader transfers and the closing of the store. Service managers must wait longer.

Search indexes are saved in what the drain leaves of its time (``server/lifecycle.py``).
"""
POLL_S: Final = 0.01

DRAIN_REQUEST: Final = b"drain\n"
"""On stdin, makes a server of ``--processes`` drain, but keep voting until its stdin is closed."""
DRAINED: Final = "drained"
"""The sd_notify status with which it responds."""


async def drain(
    cluster: KotobaCluster, gateway: Gateway, server: EmbeddedServer, patience_s: float
) -> None:
    """Return as soon as no client has unfinished work, or when its time is up."""

    def is_busy() -> bool:
        return gateway.is_busy() or server.is_busy()

    await cluster.lifecycle.hand_over()
    gateway.refuse_new_work()
    await server.close_session_ports()
    await _wait_while(is_busy, patience_s)
    cluster.lifecycle.abort_transactions()
    server.abort_sessions()
    await _wait_while(is_busy, COMMITS_S)


async def _wait_while(condition: Callable[[], bool], seconds: float) -> None:
    deadline = within(seconds)
    while condition() and now() < deadline:  # noqa: ASYNC110 (sockets have no event for it)
        await asyncio.sleep(POLL_S)
