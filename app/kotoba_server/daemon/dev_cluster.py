"""A cluster of real node processes on this machine: for ``dev``, the demo, benchmarks and tests.

Each node runs in a session of its own, so that Ctrl-C reaches only its parent, and holds the read
end of a pipe whose other end only the parent has: when the parent ends in any way, SIGKILL
included, the pipe breaks and the node stops by itself.
"""

from __future__ import annotations

import contextlib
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

import cluster_core
from cluster_core.common.data_format import check_folder
from cluster_core.errors import StorageDamaged, StorageFailed
from kotoba_client import Client, Request, Unreachable
from kotoba_server.private_files import close_to_others
from kotoba_server.settings import child_environment, option_of

__all__ = [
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
"""Below the range from which Linux takes ports for outgoing connections."""
_STOP_S: Final = 10.0
"""A node that has not stopped this long after SIGTERM is killed."""
_SECRET_FILE: Final = "cluster-secret"
_POLL_S: Final = 0.02
_READY: Final = Request(
    method="GET", path="/readyz", accept=frozenset(range(400, 600)), once_s=1.0, timed=False
)
_RESERVE_BYTES: Final = 16 << 20
"""Of each node: temporary folders may be in memory."""


class ClusterFailed(Exception):
    """A node did not start, did not become ready, or died."""


def free_ports(count: int) -> list[int]:
    """``count`` ports of the loopback that nobody listens on now, drawn at random."""
    found: list[int] = []
    with contextlib.ExitStack() as held:
        for _ in range(1_000):
            if len(found) == count:
                return found
            port = random.randrange(*PORTS)
            probe = held.enter_context(socket.socket())
            with contextlib.suppress(OSError):
                probe.bind((HOST, port))
                found.append(port)
    raise ClusterFailed(f"found no {count} free ports on {HOST}")


def free_run(count: int) -> int:
    """The first of ``count`` consecutive ports of the loopback that nobody listens on now."""
    for _ in range(1_000):
        first = random.randrange(PORTS[0], PORTS[1] - count)
        if are_free(first, count):
            return first
    raise ClusterFailed(f"found no {count} consecutive free ports on {HOST}")


def are_free(first: int, count: int) -> bool:
    """Whether a node could listen at each of so many ports of the loopback."""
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
    """One node: where it is, and its process while it runs."""

    node_id: str
    address: str
    data_dir: Path
    log: Path
    command: list[str]
    scheme: str = "http"
    bolt_address: str | None = None
    process: subprocess.Popen[bytes] | None = None
    expected: bool = field(default=False)
    """Whether it is meant to run: a node that is and does not has died."""

    @property
    def url(self) -> str:
        return f"{self.scheme}://{self.address}"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def log_tail(self, lines: int = 5) -> str:
        """The last lines of what it printed."""
        with contextlib.suppress(OSError):
            return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])
        return ""


class LocalCluster:
    """Nodes ``node1`` … on consecutive given or random free ports; use it as a context manager.

    ``folder`` keeps data and logs; without one a temporary folder is made, and removed by
    :meth:`close`. ``options`` are settings of every node (``{"tick_ms": 20}``). ``certs`` is a
    folder as ``kotoba-cluster certs`` fills it: then all of them speak TLS. With ``processes``
    each of them is a machine that runs so many (``--processes``). From ``bolt_port`` on they
    serve Bolt. All calls block; from a coroutine call the ones that wait through
    :func:`asyncio.to_thread`.

    Raises ClusterFailed, and leaves ``folder`` as it is, where that has data of another format.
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
    ) -> None:
        self.is_temporary = folder is None
        self.folder = folder or Path(tempfile.mkdtemp(prefix="kotoba-"))
        _check_folders(self.folder / f"node{number}" for number in range(1, nodes + 1))
        self._options = dict(options or {})
        self._environment = {
            **node_environment(),
            "KOTOBA_CLUSTER_SECRET": _lasting_secret(self.folder),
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
        """Another node: it joins the others when it is started, which it is not yet."""
        assert self._certs is None, "it would need a certificate"
        address = f"{HOST}:{free_run(self._processes or 1)}"
        self._named += 1
        members = [node.address for node in self.nodes.values()]
        return self._add(f"node{self._named}", address, address, members)

    def wipe(self, node_id: str) -> None:
        """Remove the data of a node that does not run."""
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
        """What httpx takes as ``verify``."""
        if self._certs is None:
            return False
        return ssl.create_default_context(cafile=str(self._certs / "ca.crt"))

    @property
    def secret_file(self) -> Path:
        """By what is in it the nodes know each other."""
        return self.folder / _SECRET_FILE

    @property
    def urls(self) -> list[str]:
        """The base URLs of all nodes, in order."""
        return [url for node in self.nodes.values() for url in self._urls_of(node)]

    def _urls_of(self, node: LocalNode) -> list[str]:
        host, _, port = node.url.rpartition(":")
        return [f"{host}:{int(port) + place}" for place in range(self._processes or 1)]

    def start(self, node_id: str | None = None) -> None:
        """Start one node, or all that do not run."""
        for node in self._chosen(node_id):
            if not node.is_running:
                self._spawn(node)

    def stop(self, node_id: str | None = None) -> None:
        """Stop one node or all, gracefully; kill what does not stop in time."""
        nodes = self._chosen(node_id)
        for node in nodes:
            node.expected = False
            _signal(node, signal.SIGTERM)
        deadline = time.monotonic() + _STOP_S
        for node in nodes:
            self._reap(node, max(0.0, deadline - time.monotonic()))

    def kill(self, node_id: str) -> None:
        """SIGKILL: the node has no time to say goodbye. Returns once it is dead."""
        node = self.nodes[node_id]
        node.expected = False
        _signal(node, signal.SIGKILL)
        self._reap(node, _STOP_S)

    def pause(self, node_id: str) -> None:
        """SIGSTOP: the node is silent, but its connections stand."""
        _signal(self.nodes[node_id], signal.SIGSTOP)

    def resume(self, node_id: str) -> None:
        """SIGCONT: undo :meth:`pause`."""
        _signal(self.nodes[node_id], signal.SIGCONT)

    def restart(self, node_id: str) -> None:
        """Start a node that was stopped or killed again, on its data."""
        self.stop(node_id)
        self.start(node_id)

    def wait_ready(self, timeout_s: float = 30.0, node_id: str | None = None) -> float:
        """Wait until the nodes that should run are ready; the seconds that it took."""
        began = time.monotonic()
        for node in self._chosen(node_id):
            if node.expected:
                for url in self._urls_of(node):
                    with Client(url, tls=self.tls or None, timeout_s=0) as client:
                        self._wait_node(client, node, began + timeout_s)
        return time.monotonic() - began

    def dead(self) -> list[LocalNode]:
        """The nodes that should run and do not."""
        return [node for node in self.nodes.values() if node.expected and not node.is_running]

    def keep(self) -> None:
        """Leave the folder where it is at the end, so that somebody can look into it."""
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
        missing = "it does not answer"
        while time.monotonic() < deadline:
            if not node.is_running:
                raise ClusterFailed(f"{node.node_id} ended:\n{node.log_tail()}")
            with contextlib.suppress(Unreachable):
                answer = client.ask(_READY)
                if answer.is_success:
                    return
                missing = answer.text
            time.sleep(_POLL_S)
        raise ClusterFailed(f"{node.node_id} is not ready: {missing}\n{node.log_tail()}")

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
    """The command line of a node with these settings, run by this interpreter.

    ``-P``: a folder named ``app`` where we were started is not ours.
    """
    arguments = (_argument(name, value) for name, value in settings.items())
    return [sys.executable, "-P", "-m", "kotoba_server", *arguments]


def node_environment() -> dict[str, str]:
    """In which a node runs the code that we run, with none of our settings."""
    roots = (Path(__file__).parents[2], Path(cluster_core.__file__).parents[1])
    own = {"PYTHONPATH": os.pathsep.join(map(str, dict.fromkeys(roots))), "PYTHONUNBUFFERED": "1"}
    return child_environment() | own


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
    from cluster_core.server.migration import needs_migration  # imports the whole database

    try:
        for folder in folders:
            if not needs_migration(folder):
                with suppress(StorageDamaged):  # the server repairs or reports it
                    check_folder(folder)
    except StorageFailed as error:
        raise ClusterFailed(str(error)) from None


def _lasting_secret(folder: Path) -> str:
    """The secret that the nodes of this folder share, the same when the folder is used again."""
    path = folder / _SECRET_FILE
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not path.exists():
        path.touch(mode=0o600)
        path.write_text(secrets.token_urlsafe(32))
    return path.read_text()
