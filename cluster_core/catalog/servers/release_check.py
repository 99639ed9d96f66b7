"""Release check: asks a peer for its release if its hello states none.

0.8.0 sends the same hello as 0.9.0, so only the diagnostic report tells them apart. The member
directory then disconnects the older one, and refuses its hellos until it restarts. The few frames
before that do no harm, because both releases speak the same protocol.

This module goes when the previous release is one whose hello states it.
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.common.ports import Hello
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.errors import KotobaError
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.messaging.rpc import PeerRpc

__all__ = ["ReleaseCheck"]

TIMEOUT_S: Final = 2.0
RETRY_S: Final = 0.2


class _ReportHead(msgspec.Struct, array_like=True, frozen=True):
    """The first field of a diagnostic report (``server/diagnostics/facts.py``)."""

    version: str


_REPORT: Final = Method("examination.report", EMPTY, _ReportHead, timeless=True)


class ReleaseCheck:
    """Completes the hellos of the ``connected`` peers."""

    def __init__(
        self, rpc: PeerRpc, directory: MemberDirectory, connected: Collection[NodeId]
    ) -> None:
        self._rpc = rpc
        self._directory = directory
        self._connected = connected
        self._has_connected = asyncio.Event()

    def on_peer_up(self) -> None:
        if self._incomplete():
            self._has_connected.set()

    async def run(self) -> None:
        while await self._has_connected.wait():
            self._has_connected.clear()
            while hellos := self._incomplete():
                await asyncio.gather(*map(self._ask, hellos))

    def _incomplete(self) -> list[Hello]:
        hellos = self._directory.hellos.values()
        return [hello for hello in hellos if not hello.release and hello.node_id in self._connected]

    async def _ask(self, hello: Hello) -> None:
        with suppress(KotobaError):
            report = await self._rpc.call(hello.node_id, _REPORT, None, within(TIMEOUT_S))
            self._directory.learn_release(hello, report.version)
        await asyncio.sleep(RETRY_S)
