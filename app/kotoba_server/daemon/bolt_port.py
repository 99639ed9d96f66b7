"""The default Bolt address: at the host of ``--address``, and a fixed offset from its port.

HTTP on 8080 gives Bolt 7687, 8081 gives 7688, and so on. The servers of one machine thus never
compete for a port, and none takes that of a stopped one, whose drivers would then reach it.

A new data folder gets the file ``BOLT``. Without it Bolt stays off, so an upgrade opens no port.
The file holds the offset once it is chosen. A server that has yielded its port to another program,
such as Neo4j, therefore does not take it when that program stops.
"""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from typing import Final

from cluster_core.common.durable_files import write_atomically
from cluster_core.common.versioning.data_format import declared_format, has_data
from cluster_core.errors import CannotListen
from kotoba_server.command_errors import CommandFailed
from kotoba_server.settings import NodeSettings, parse_address

__all__ = ["BOLT_PORT", "DefaultBolt", "has_listener"]

log = logging.getLogger("kotoba.server")

BOLT_PORT: Final = 7687
"""The default port of Neo4j's drivers."""
_OFFSETS: Final = tuple(BOLT_PORT - 8080 + step for step in (0, 10_000, 20_000, -10_000, -20_000))
"""In the order of preference. The steps are far enough to miss the ports of the other servers."""
_PORTS: Final = range(1_024, 65_536)
_LOCAL_HOSTS: Final = ("localhost", "127.0.0.1", "::1", "0.0.0.0", "::")
_CONNECT_S: Final = 1.0


class DefaultBolt:
    """Chooses the Bolt address of a server that has no ``--bolt-address``."""

    def __init__(self, settings: NodeSettings) -> None:
        self._settings = settings
        folder = settings.data_path
        self._file = folder / "BOLT"
        self._is_new = not has_data(folder) and declared_format(folder) == 1
        self._stored = self._chosen = self._read_offset()
        self.cautions: list[str] = []
        """Warnings for as long as the server runs."""

    @property
    def applies(self) -> bool:
        settings = self._settings
        is_permitted = self._is_new or self._file.exists() or "bolt" in settings.model_fields_set
        return settings.bolt and settings.bolt_address is None and is_permitted

    async def bind(self, bind: Callable[[str], Awaitable[object]]) -> str:
        """Call ``bind`` until an address is free, and return that. Raises CommandFailed."""
        taken: list[str] = []
        for offset, address in self._candidates():
            if not await asyncio.to_thread(has_listener, *parse_address(address)):
                with suppress(CannotListen):
                    await bind(address)
                    self._chosen = offset
                    if taken:
                        self.cautions.append(
                            f"Bolt is at {address}, because {taken[0]} is in use: a driver that "
                            "connects there reaches another program"
                        )
                    return address
            taken.append(address)
        raise CommandFailed(
            f"no port for Bolt is free ({', '.join(taken)}): give --bolt-address, or --no-bolt",
            exit_code=2,
        )

    def save(self) -> None:
        """Mark a new folder, and record the first offset that was chosen."""
        if self._stored is None and (self._is_new or self._chosen is not None):
            offset = "" if self._chosen is None else f"{self._chosen}\n"
            try:
                write_atomically(self._file, offset.encode())
            except OSError as error:
                log.warning("cannot write %s: %s", self._file, error.strerror)

    def _read_offset(self) -> int | None:
        try:
            return int(self._file.read_bytes())
        except OSError, ValueError:
            return None

    def _candidates(self) -> Iterator[tuple[int, str]]:
        settings = self._settings
        host, _, port = settings.address.rpartition(":")
        peers = filter(None, (settings.peer_address, *settings.peers))
        reserved = {parse_address(address)[1] for address in peers}
        for offset in dict.fromkeys((self._stored or _OFFSETS[0], *_OFFSETS[1:])):
            if (candidate := int(port) + offset) in _PORTS and candidate not in reserved:
                yield offset, f"{host}:{candidate}"


def has_listener(host: str, port: int) -> bool:
    """Return whether a client that dials this machine's ``host`` may reach a program at ``port``.

    A bind can succeed nevertheless: beside the other IP version of ``localhost``, beside a
    container's forwarded port, and on macOS beside a wildcard address.
    """
    for dialled in ("127.0.0.1", "::1") if host in _LOCAL_HOSTS else (host,):
        with suppress(OSError), socket.create_connection((dialled, port), _CONNECT_S):
            return True
    return False
