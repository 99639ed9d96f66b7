"""Local cluster of real server processes, for ``dev``, the demo, benchmarks and tests.

Each server runs in its own session, so that Ctrl-C reaches only the parent. Its stdin is a pipe
that only the parent holds: when the parent ends in any way, including SIGKILL, the pipe breaks and
the server stops.
"""

import contextlib
import itertools
import os
import random
import secrets
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Final, Literal

from cluster_core.common.versioning.data_format import check_folder
from cluster_core.errors import StorageDamaged, StorageFailed
from kotoba_client import Client, KotobaError, Request, Unreachable
from kotoba_server.import_path import python_path
from kotoba_server.peers.keyring import SECRET_FILE
from kotoba_server.private_files import close_to_others
from kotoba_server.settings import child_environment, option_of
from kotoba_server.settings.memory import budget_of_each

__all__ = [
    "NO_ANSWER",
    "ClusterFailed",
    "LocalCluster",
    "LocalNode",
    "are_free",
    "free_ports",
    "free_run",
    "node_command",
    "node_environment",
]

HOST: Final = "127.0.0.1"
PORTS = (20_000, 32_000)
"""Below Linux's ephemeral port range."""
NO_ANSWER: Final = "it does not answer"
_STOP_S: Final = 10.0
"""A server that has not stopped this long after SIGTERM is killed."""
_MEMORY: Final = "KOTOBA_MEMORY_BYTES_MAX"
_CEILINGS: Final = ("KOTOBA_COLUMN_CACHE_BYTES_MAX", "KOTOBA_SEARCH_INDEX_BYTES_MAX")
_POLL_S: Final = 0.02
_SETTLED_POLL_S: Final = 0.1
_READY: Final = Request(
    method="GET", path="/readyz", accept=frozenset(range(400, 600)), once_s=1.0, timed=False
)
_RESERVE_BYTES: Final = 16 << 20
"""A small disk reserve for each server, because temporary folders may be in memory."""

_port_turns: Final = itertools.count(random.randrange(1 << 16))
"""Starts at random, so that two processes rarely try the same ports."""


class ClusterFailed(Exception):
    """A server did not start, did not become ready or settled, or died."""


def free_ports(count: int) -> list[int]:
    """Return ``count`` loopback ports that are currently free."""
    return [free_run(1) for _ in range(count)]


def free_run(count: int) -> int:
    """Return the first of ``count`` consecutive free loopback ports.

    Ports are handed out in rotation, because an earlier one still looks free while its server is
    starting or stopped.
    """
    lowest, end = PORTS
    for _ in range(1_000):
        ports = [lowest + next(_port_turns) % (end - lowest) for _ in range(count)]
        if ports[-1] == ports[0] + count - 1 and are_free(ports[0], count):
            return ports[0]
    raise ClusterFailed(f"found no {count} consecutive free ports on {HOST}")


def are_free(first: int, count: int) -> bool:
    """Return whether ``count`` consecutive loopback ports from ``first`` are free."""
    try:
        for port in range(first, first + count):
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind((HOST, port))
    except OSError:
        return False
    return True


@dataclass(slots=True)
class LocalNode:
    """One server of a local cluster: its address, files and process."""

    node_id: str
    address: str
    data_dir: Path
    log: Path
    command: list[str]
    scheme: str = "http"
    bolt_address: str | None = None
    process: subprocess.Popen[bytes] | None = None
    expected: bool = field(default=False)
    """True while it should be running; if it then is not, it has died."""

    @property
    def url(self) -> str:
        return f"{self.scheme}://{self.address}"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def log_tail(self, lines: int = 5) -> str:
        """Return the last lines of its output."""
        with contextlib.suppress(OSError):
            return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])
        return ""


class LocalCluster:
    """Servers ``node1`` … on given consecutive ports or free ones; a context manager.

    ``folder`` holds data and logs; the default is a temporary folder that :meth:`close` removes.
    ``options`` are settings for every server (``{"tick_ms": 20}``). ``certs`` is a folder from
    ``kotoba-cluster certs``, and enables TLS. With ``processes``, each entry is a machine that runs
    that many servers. ``bolt_port`` is the first Bolt port; without it Bolt is off. ``variables``
    are added to the servers' environment. All calls block; from a coroutine, use
    :func:`asyncio.to_thread` for those that wait.

    Raises ClusterFailed, leaving ``folder`` unchanged, if it holds data in an unsupported format.
    """

    def __init__(
        self,
        nodes: int = 3,
        *,
        port: int | None = None,
        folder: Path | None = None,
        options: Mapping[str, object] | None = None,
        certs: Path | None = None,
        processes: int | None = None,
        bolt_port: int | None = None,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self.is_temporary = folder is None
        self.folder = folder or Path(tempfile.mkdtemp(prefix="kotoba-"))
        _check_folders(self.folder / f"node{number}" for number in range(1, nodes + 1))
        self._options = dict(options or {})
        budget = budget_of_each(os.environ.get(_MEMORY), nodes * (processes or 1))
        self._environment = {
            **node_environment(),
            "KOTOBA_CLUSTER_SECRET": _lasting_secret(self.folder),
            **{name: value for name in _CEILINGS if (value := os.environ.get(name))},
            # A variable, so that ``options`` override it.
            _MEMORY: str(budget),
            "KOTOBA_BOLT": str(bolt_port is not None or "bolt_address" in self._options),
            **(variables or {}),
        }
        self._certs = certs
        self._processes = processes
        self._bolt_port = bolt_port
        if processes is None:
            ports = free_ports(nodes) if port is None else list(range(port, port + nodes))
            ports += free_ports(nodes)
        else:
            self._options["processes"] = processes
            first = port or free_run(2 * nodes * processes)
            ports = [first + place * processes for place in range(2 * nodes)]
        addresses = [f"{HOST}:{number}" for number in ports[:nodes]]
        self._peers = addresses if certs is None else [f"{HOST}:{one}" for one in ports[nodes:]]
        self._named = nodes
        self.nodes: dict[str, LocalNode] = {}
        for number, address in enumerate(addresses, start=1):
            self._add(f"node{number}", address, self._peers[number - 1], self._peers)

    def add(self) -> LocalNode:
        """Define another server, which joins the cluster once it is started."""
        assert self._certs is None, "it would need a certificate"
        address = f"{HOST}:{free_run(self._processes or 1)}"
        self._named += 1
        members = [node.address for node in self.nodes.values()]
        return self._add(f"node{self._named}", address, address, members)

    def wipe(self, node_id: str) -> None:
        """Remove the data of a stopped server."""
        assert not self.nodes[node_id].is_running
        shutil.rmtree(self.nodes[node_id].data_dir)

    def _add(self, node_id: str, address: str, peer_address: str, peers: list[str]) -> LocalNode:
        data_dir = self.folder / node_id
        bolt: dict[str, str] = {}
        if self._bolt_port is not None:
            bolt["bolt_address"] = f"{HOST}:{self._bolt_port}"
            self._bolt_port += self._processes or 1
        node = self.nodes[node_id] = LocalNode(
            node_id=node_id,
            address=address,
            data_dir=data_dir,
            log=self.folder / f"{node_id}.log",
            command=node_command(
                {
                    "node_id": node_id,
                    "address": address,
                    "peers": ",".join(other for other in peers if other != peer_address),
                    "data_dir": data_dir,
                    "stop_on_stdin_eof": True,
                    "disk_reserve_bytes": _RESERVE_BYTES,
                    **self._tls_options(node_id, peer_address),
                    **bolt,
                    **self._options,
                }
            ),
            scheme="http" if self._certs is None else "https",
            bolt_address=bolt.get("bolt_address"),
        )
        return node

    def _tls_options(self, node_id: str, peer_address: str) -> dict[str, object]:
        if self._certs is None:
            return {}
        name = node_id if self._processes is None else "{node}"
        return {
            "peer_address": peer_address,
            "tls_cert": self._certs / f"{name}.crt",
            "tls_key": self._certs / f"{name}.key",
            "tls_ca": self._certs / "ca.crt",
        }

    @property
    def tls(self) -> ssl.SSLContext | Literal[False]:
        """The ``verify`` argument for httpx."""
        if self._certs is None:
            return False
        return ssl.create_default_context(cafile=str(self._certs / "ca.crt"))

    @property
    def secret_file(self) -> Path:
        """The file with the cluster secret."""
        return self.folder / SECRET_FILE

    @property
    def urls(self) -> list[str]:
        """The base URLs of all servers, in order."""
        return [url for node in self.nodes.values() for url in self._urls_of(node)]

    def _urls_of(self, node: LocalNode) -> list[str]:
        host, _, port = node.url.rpartition(":")
        return [f"{host}:{int(port) + place}" for place in range(self._processes or 1)]

    def start(self, node_id: str | None = None) -> None:
        """Start one server, or all that are not running."""
        for node in self._chosen(node_id):
            if not node.is_running:
                self._spawn(node)

    def stop(self, node_id: str | None = None) -> None:
        """Stop one server or all gracefully, and kill those that do not stop in time."""
        nodes = self._chosen(node_id)
        for node in nodes:
            node.expected = False
            _signal(node, signal.SIGTERM)
        deadline = time.monotonic() + _STOP_S
        for node in nodes:
            self._reap(node, max(0.0, deadline - time.monotonic()))

    def kill(self, node_id: str) -> None:
        """Send SIGKILL, and return once the server is dead."""
        node = self.nodes[node_id]
        node.expected = False
        _signal(node, signal.SIGKILL)
        self._reap(node, _STOP_S)

    def pause(self, node_id: str) -> None:
        """Send SIGSTOP: the server falls silent, but its connections stay open."""
        _signal(self.nodes[node_id], signal.SIGSTOP)

    def resume(self, node_id: str) -> None:
        """SIGCONT: undo :meth:`pause`."""
        _signal(self.nodes[node_id], signal.SIGCONT)

    def restart(self, node_id: str) -> None:
        """Stop a server if it is running, and start it again on its data."""
        self.stop(node_id)
        self.start(node_id)

    def wait_ready(self, timeout_s: float = 30.0, node_id: str | None = None) -> float:
        """Wait until the servers that should run are ready; return the elapsed seconds."""
        began = time.monotonic()
        for node in self._chosen(node_id):
            if node.expected:
                for url in self._urls_of(node):
                    with Client(url, tls=self.tls or None, timeout_s=0) as client:
                        self._wait_node(client, node, began + timeout_s)
        return time.monotonic() - began

    def why_unready(self, node: LocalNode) -> str | None:
        """Probe a server once. Return None if it is ready; raise ClusterFailed if it has ended."""
        for url in self._urls_of(node):
            with Client(url, tls=self.tls or None, timeout_s=0) as client:
                if (reason := _why_unready(client, node)) is not None:
                    return reason
        return None

    def wait_settled(self, timeout_s: float = 60.0) -> None:
        """Wait until the cluster is healthy and no replica or leadership is about to move.

        Every server must report that, so all members must be running.
        """
        deadline = time.monotonic() + timeout_s
        self.wait_ready(timeout_s)
        with contextlib.ExitStack() as stack:
            servers = [stack.enter_context(self._client(url)) for url in self._expected_urls()]
            while True:
                try:
                    why = next(filter(None, map(why_unsettled, servers)), None)
                except KotobaError as error:
                    why = str(error)
                if why is None:
                    return
                if time.monotonic() > deadline:
                    raise ClusterFailed(f"the cluster has not settled: {why}")
                time.sleep(_SETTLED_POLL_S)

    def wait_leader(self, timeout_s: float = 60.0) -> str:
        """Return the leader of the meta group. Even a ready server knows none in an election."""
        deadline = time.monotonic() + timeout_s
        with self._client(self._expected_urls()[0]) as server:
            while time.monotonic() < deadline:
                with contextlib.suppress(KotobaError):
                    if leader := server.status().leader:
                        return leader
                time.sleep(_POLL_S)
        raise ClusterFailed("the meta group has no leader")

    def dead(self) -> list[LocalNode]:
        """Return the servers that should be running but are not."""
        return [node for node in self.nodes.values() if node.expected and not node.is_running]

    def keep(self) -> None:
        """Keep the temporary folder after :meth:`close`, for inspection."""
        self.is_temporary = False

    def close(self) -> None:
        """Stop everything, and remove the folder if it is a temporary one."""
        try:
            self.stop()
        finally:
            if self.is_temporary:
                shutil.rmtree(self.folder, ignore_errors=True)

    def __enter__(self) -> LocalCluster:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def _chosen(self, node_id: str | None) -> list[LocalNode]:
        return list(self.nodes.values()) if node_id is None else [self.nodes[node_id]]

    def _expected_urls(self) -> list[str]:
        return [url for node in self.nodes.values() if node.expected for url in self._urls_of(node)]

    def _client(self, url: str) -> Client:
        """Return a client that asks only this server, with the admin key if there is one."""
        key_file = self._options.get("admin_key_file")
        key = None if key_file is None else Path(str(key_file)).read_text().strip()
        return Client(url, api_key=key, tls=self.tls or None, timeout_s=0)

    def _spawn(self, node: LocalNode) -> None:
        with node.log.open("ab") as log:
            close_to_others(node.log)
            node.process = subprocess.Popen(
                node.command,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=self._environment,
                start_new_session=True,
            )
        node.expected = True

    def _wait_node(self, client: Client, node: LocalNode, deadline: float) -> None:
        while (reason := _why_unready(client, node)) is not None:
            if time.monotonic() > deadline:
                raise ClusterFailed(f"{node.node_id} is not ready: {reason}\n{node.log_tail()}")
            time.sleep(_POLL_S)

    def _reap(self, node: LocalNode, timeout_s: float) -> None:
        process = node.process
        if process is None:
            return
        try:
            process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        if process.stdin is not None:
            process.stdin.close()
        node.process = None


def node_command(settings: Mapping[str, object]) -> list[str]:
    """Return the command line that runs a server with these settings in this interpreter.

    ``-P`` keeps packages in the working directory from shadowing ours.
    """
    arguments = (_argument(name, value) for name, value in settings.items())
    return [sys.executable, "-P", "-m", "kotoba_server", *arguments]


def node_environment() -> dict[str, str]:
    """Return an environment in which a child runs the same code but inherits no settings."""
    return child_environment() | {"PYTHONPATH": python_path(), "PYTHONUNBUFFERED": "1"}


def _why_unready(client: Client, node: LocalNode) -> str | None:
    if not node.is_running:
        raise ClusterFailed(f"{node.node_id} ended:\n{node.log_tail()}")
    try:
        answer = client.ask(_READY)
    except Unreachable:
        return NO_ANSWER
    return None if answer.is_success else answer.text


def _argument(name: str, value: object) -> str:
    if value is True:
        return option_of(name)
    if value is False:
        return "--no-" + name.replace("_", "-")
    return f"{option_of(name)}={value}"


def _signal(node: LocalNode, number: signal.Signals) -> None:
    if node.is_running:
        assert node.process is not None
        node.process.send_signal(number)


def _check_folders(folders: Iterable[Path]) -> None:
    from cluster_core.migrations import needs_migration  # imports the whole database

    try:
        for folder in folders:
            if not needs_migration(folder):
                with suppress(StorageDamaged):  # the server repairs or reports it
                    check_folder(folder)
    except StorageFailed as error:
        raise ClusterFailed(str(error)) from None


def _lasting_secret(folder: Path) -> str:
    """Return this folder's cluster secret, creating it on first use."""
    path = folder / SECRET_FILE
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not path.exists():
        path.touch(mode=0o600)
        path.write_text(secrets.token_urlsafe(32))
    return path.read_text()


def why_unsettled(server: Client) -> str | None:
    """Return what is not settled in the view of one server, or None. Raises KotobaError.

    Settled is more than ready. A ready server may lack a meta leader and a tenth of the partition
    leaders, and its replicas may be behind. In a settled cluster nothing changes by itself: it is
    healthy, no replica moves, and every partition is led by its preferred server, so the leader
    balancer has nothing left to transfer.
    """
    if reasons := server.request("GET", "/v1/health")["reasons"]:
        return "; ".join(reasons)
    status = server.status()
    if status.partitions.moving:
        return f"{status.partitions.moving} partitions are moving"
    for partition in server.request("GET", "/v1/partitions")["partitions"]:
        holders = partition["preferred"]
        # A server without a replica may not learn of a new leader until it sends a request there.
        if status.node_id in holders and partition["leader"] != holders[0]:
            return f"partition {partition['partition']} is not led by {holders[0]} yet"
    return None
