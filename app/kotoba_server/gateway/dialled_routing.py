"""Server-side routing (``--bolt-routing=dialled``): clients stay at the address that they dialled.

Behind a load balancer or a tunnel, that may be the only address that a client can reach. A client
that has dialled an advertised address is not behind one, and so still learns of all servers. A
driver names the address of its URL to whichever server it asks, also after that one has failed.

``--bolt-routing=internal`` is for advertised addresses that work only outside the servers' network,
as with published container ports. Only a client that dials the server's internal host stays there.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

__all__ = ["DialledRouting"]

_DEFAULT_PORT: Final = "7687"
_LOOPBACK: Final = frozenset({"localhost", "127.0.0.1", "[::1]"})


@dataclass(frozen=True, slots=True)
class DialledRouting:
    """The Bolt addresses at which this server listens, and which it advertises."""

    listening: str
    advertised: str
    internal: str | None = None
    """If set, only the clients that dial the host of this address stay there."""

    def only_address(self, dialled: str, servers: Iterable[str] = ()) -> str | None:
        """Return the only address for a client that dialled Bolt, or None if it can use all.

        ``servers`` are the addresses that the other servers advertise.
        """
        host, port = _split(dialled)
        is_direct = any(
            _is_same_host(host, server_host) and port == server_port
            for server_host, server_port in map(_split, (self.advertised, *servers))
        )
        return None if is_direct or not self._applies_to(host) else f"{host}:{port}"

    def beside_http(self, dialled: str) -> str:
        """Return the Bolt address for a client that dialled HTTP, which tells only the host."""
        host, _ = _split(dialled)
        if _is_same_host(host, _split(self.advertised)[0]) or not self._applies_to(host):
            return self.advertised
        return f"{host}:{_split(self.listening)[1]}"

    def _applies_to(self, host: str) -> bool:
        if self.internal is None:
            return bool(host)
        return _is_same_host(host, _split(self.internal)[0])


def _is_same_host(first: str, second: str) -> bool:
    hosts = {first.lower(), second.lower()}
    return len(hosts) == 1 or hosts <= _LOOPBACK


def _split(address: str) -> tuple[str, str]:
    host, _, port = address.rpartition(":")
    return (host, port) if port.isdigit() else (address, _DEFAULT_PORT)
