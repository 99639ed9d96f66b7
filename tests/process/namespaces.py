"""Real servers in network namespaces, whose links a test can cut."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Final

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.prerequisites import missing, require

__all__ = ["NamespaceCluster", "Network", "hosts", "three_hosts"]

PORT: Final = 8080
BOLT_PORT: Final = 7687


def ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True, capture_output=True)


def _forgo_ipv6_address(link: str) -> None:
    if Path("/proc/net/if_inet6").exists():  # absent from a kernel without IPv6
        ip("link", "set", link, "addrgenmode", "none")


class Network:
    """A bridge on the host, connected to one network namespace per server.

    The host gets a local route instead of an address, and no IPv6 address either. Whenever an
    address comes or goes, Chromium fails its pending requests, and thereby a concurrent test.
    """

    def __init__(self, nodes: int) -> None:
        self.subnet = f"10.213.{os.getpid() % 250 + 1}"
        self.bridge = f"kt{os.getpid() % 100_000}"
        self.namespaces = [f"{self.bridge}-{number}" for number in range(1, nodes + 1)]

    def up(self) -> None:
        ip("link", "add", self.bridge, "type", "bridge")
        _forgo_ipv6_address(self.bridge)
        ip("link", "set", self.bridge, "up")
        ip("route", "add", "local", self.host(254), "dev", self.bridge)
        ip("route", "add", f"{self.subnet}.0/24", "dev", self.bridge, "src", self.host(254))
        for number, name in enumerate(self.namespaces, start=1):
            inside = ("-n", name)
            ip("netns", "add", name)
            ip(
                "link",
                "add",
                f"{self.bridge}v{number}",
                "type",
                "veth",
                "peer",
                "eth0",
                "netns",
                name,
            )
            _forgo_ipv6_address(f"{self.bridge}v{number}")
            ip("link", "set", f"{self.bridge}v{number}", "master", self.bridge, "up")
            ip(*inside, "address", "add", f"{self.host(number)}/24", "dev", "eth0")
            ip(*inside, "link", "set", "eth0", "up")
            ip(*inside, "link", "set", "lo", "up")

    def is_open(self) -> bool:
        """Return True if packets cross the bridge. Docker's firewall, for example, drops them."""
        ask = f"import socket; socket.create_connection(('{self.host(2)}', {PORT}), timeout=2)"
        command = ["ip", "netns", "exec", self.namespaces[0], sys.executable, "-c", ask]
        refused = subprocess.run(command, check=False, capture_output=True, text=True)
        return "ConnectionRefusedError" in refused.stderr

    def down(self) -> None:
        for command in (
            *(["link", "delete", f"{self.bridge}v{n + 1}"] for n in range(len(self.namespaces))),
            *(["netns", "delete", name] for name in self.namespaces),
            ["link", "delete", self.bridge],
        ):
            subprocess.run(["ip", *command], check=False, capture_output=True)

    def host(self, number: int) -> str:
        return f"{self.subnet}.{number}"

    def cut(self, source: int, target: int) -> None:
        """Drop all packets from ``source`` to ``target``."""
        self._route("add", source, target)

    def heal(self, source: int, target: int) -> None:
        self._route("delete", source, target)

    def _route(self, act: str, source: int, target: int) -> None:
        name = self.namespaces[source - 1]
        ip("-n", name, "route", act, "blackhole", f"{self.host(target)}/32")


class NamespaceCluster(LocalCluster):
    """A cluster whose servers run in the namespaces of ``network``."""

    def __init__(self, network: Network, folder: Path, **options: object) -> None:
        options = {"insecure": True, **options}
        super().__init__(0, folder=folder, options=options, variables={"KOTOBA_BOLT": "true"})
        addresses = [f"{network.host(n)}:{PORT}" for n in range(1, len(network.namespaces) + 1)]
        for number, address in enumerate(addresses, start=1):
            self._add(f"node{number}", address, address, addresses)
        for node, name in zip(self.nodes.values(), network.namespaces, strict=True):
            node.bolt_address = f"{node.address.partition(':')[0]}:{BOLT_PORT}"
            bolt = f"--bolt-address={node.bolt_address}"
            node.command = ["ip", "netns", "exec", name, *node.command, bolt]


def three_hosts() -> AbstractContextManager[Network]:
    return hosts(3)


@contextmanager
def hosts(count: int) -> Iterator[Network]:
    made = Network(count)
    require("root", "ip")
    try:
        try:
            made.up()
        except subprocess.CalledProcessError as error:
            missing("root", error.stderr.decode())
        if not made.is_open():
            missing("root", "a firewall drops the traffic between network namespaces")
        yield made
    finally:
        made.down()
