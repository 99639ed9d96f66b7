"""Development cluster, ``kotoba-cluster dev``: runs local servers until Ctrl-C."""

import os
import shlex
import signal
import socket
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import FrameType
from typing import Final

from rich.console import Console
from rich.table import Table

from cluster_core.common.versioning.data_format import has_data
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.bolt_port import BOLT_PORT, has_listener
from kotoba_server.daemon.dev_cluster import (
    HOST,
    ClusterFailed,
    LocalCluster,
    LocalNode,
    are_free,
    free_run,
)
from kotoba_server.daemon.startup_watch import POLL_S, StartupWatch
from kotoba_server.settings import unknown_variable_warnings
from kotoba_server.settings.oidc import check_oidc_file
from kotoba_server.standalone.folder import try_lock

__all__ = ["dev"]

_PLAIN_WIDTH: Final = 100
_NODES: Final = 3
_ANOTHER_CLUSTER: Final = "for another cluster, give --temporary or another --data-dir"
_FIRST_USER: Final = ("KOTOBA_AUTH", "KOTOBA_AUTH_FILE")
_INHERITED: Final = (
    *_FIRST_USER,
    "KOTOBA_OIDC_CA",
    "KOTOBA_OIDC_PROXY",
    "KOTOBA_PLUGIN_VARIABLES",
    "KOTOBA_QUERY_LOG_MASK_LITERALS",
)
"""The variables that the servers inherit."""


def dev(
    nodes: int | None,
    port: int,
    data_dir: Path | None,
    bolt_port: int | None = None,
    settings: Mapping[str, object] | None = None,
    oidc_file: Path | None = None,
) -> None:
    """Start ``nodes`` servers on consecutive ports; stop them on Ctrl-C or SIGTERM.

    Without ``data_dir``, the data is temporary. ``settings`` go to every server.
    """
    for warning in unknown_variable_warnings(os.environ):
        print(f"kotoba-cluster: {warning}", file=sys.stderr)
    if oidc_file is not None:
        _check_sign_on(oidc_file, is_new=data_dir is None or not any(data_dir.glob("*")))
        settings = {**(settings or {}), "oidc_file": oidc_file.absolute()}
    nodes = _server_count(nodes, data_dir)
    _check_ports(port, nodes)
    stopped = _stop_event()
    console = Console(highlight=False)
    if not console.is_terminal:
        console = Console(highlight=False, width=_PLAIN_WIDTH)
    try:
        with (
            _locked(data_dir),
            LocalCluster(
                nodes,
                port=port,
                folder=data_dir,
                options=settings,
                bolt_port=bolt_port or _free_bolt_port(console, nodes),
                variables={name: os.environ[name] for name in _INHERITED if name in os.environ},
            ) as cluster,
        ):
            kind = "temporary data" if cluster.is_temporary else "data"
            starting = f"starting {nodes} server{'s' * (nodes > 1)} with {kind} in {cluster.folder}"
            console.print(f"{starting} …", markup=False, soft_wrap=True)
            startup = StartupWatch(cluster, console.print)
            while not (stopped.is_set() or startup.poll()):
                stopped.wait(POLL_S)
            if not stopped.is_set():
                _introduce(console, cluster, startup.elapsed_s)
                _watch(cluster, stopped)
            console.print("stopping …")
    except ClusterFailed as error:
        raise CommandFailed(_one_line(error)) from None


def _server_count(requested: int | None, folder: Path | None) -> int:
    """Refuse to leave out a server that has data: the others could wait for it for ever."""
    stored = [] if folder is None else list(filter(has_data, folder.glob("node[1-9]")))
    highest = max((int(path.name[-1]) for path in stored), default=0)
    if requested is not None and requested < highest:
        raise CommandFailed(
            f"{folder} has the data of node{highest}, which --nodes {requested} would not start; "
            f"{_ANOTHER_CLUSTER}",
            exit_code=2,
        )
    return requested or max(_NODES, highest)


@contextmanager
def _locked(folder: Path | None) -> Iterator[None]:
    """Refuse a second cluster on ``folder``, before it writes to the logs of the first."""
    with ExitStack() as stack:
        if folder is not None:
            try:
                folder.mkdir(mode=0o700, parents=True, exist_ok=True)
                descriptor = os.open(folder, os.O_RDONLY)
            except OSError as error:
                why = os.strerror(error.errno or 0).lower()
                message = f"cannot keep the data in {folder}: {why}; {_ANOTHER_CLUSTER}"
                raise CommandFailed(message, exit_code=2) from None
            stack.callback(os.close, descriptor)
            if not try_lock(descriptor):
                raise CommandFailed(f"{folder} is in use; {_ANOTHER_CLUSTER}", exit_code=2)
        yield


def _free_bolt_port(console: Console, count: int) -> int:
    ports = range(BOLT_PORT, BOLT_PORT + count)
    taken = next((port for port in ports if not are_free(port, 1) or has_listener(HOST, port)), 0)
    if not taken:
        return BOLT_PORT
    console.print(f"[bold]port {taken} is in use, so drivers need the URL below[/bold]")
    return free_run(count)


def _has_first_user() -> bool:
    return any(os.environ.get(name, "") not in ("", "none") for name in _FIRST_USER)


def _check_sign_on(oidc_file: Path, *, is_new: bool) -> None:
    try:
        check_oidc_file(oidc_file)
    except ValueError as error:
        raise CommandFailed(f"--oidc-file: {error}", exit_code=2) from None
    if is_new and not _has_first_user():
        raise CommandFailed(
            "--oidc-file needs a first administrator: set KOTOBA_AUTH=name/password", exit_code=2
        )


def _check_ports(first: int, count: int) -> None:
    """Fail if a port is taken; otherwise another cluster there would be mistaken for ours."""
    for port in range(first, first + count):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError as error:
            why = os.strerror(error.errno or 0).lower()
            raise CommandFailed(
                f"cannot listen on port {port}: {why}; does a cluster run already? "
                "--port says where another one begins",
                exit_code=2,
            ) from None


def _stop_event() -> threading.Event:
    stopped = threading.Event()

    def stop(number: int, frame: FrameType | None) -> None:
        stopped.set()

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, stop)
    return stopped


def _introduce(console: Console, cluster: LocalCluster, seconds: float) -> None:
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    for column in ("server", "in a browser", "log"):
        table.add_column(column, no_wrap=True)
    for node in cluster.nodes.values():
        table.add_row(node.node_id, node.url, str(node.log))
    first, second = (cluster.urls * 2)[:2]
    console.print(f"[bold]ready in {seconds:.1f} s[/bold]\n")
    console.print(table)
    console.print(
        f"\nTry Cypher in the dashboard at {first}/, or in another terminal:\n", soft_wrap=True
    )
    for line in (
        f"  kotoba --url {first} cypher \"CREATE (:Person {{name: 'Alice'}})\"",
        f'  kotoba --url {second} cypher "MATCH (p:Person) RETURN p.name"',
        f"  kotoba --url {first} status",
    ):
        console.print(line, markup=False, soft_wrap=True)
    bolt_address = next(iter(cluster.nodes.values())).bolt_address
    console.print(f"\nFor the drivers of Neo4j: neo4j://{bolt_address}", soft_wrap=True)
    console.print(f"The HTTP API, to try in a browser: {first}/docs", soft_wrap=True)
    console.print(_how_to_join(cluster), markup=False, soft_wrap=True)
    console.print(f"\nCtrl-C stops the cluster{_what_stays(cluster)}", markup=False, soft_wrap=True)


def _how_to_join(cluster: LocalCluster) -> str:
    """Return the command that adds a server, including the otherwise hidden cluster secret file."""
    *_, last = cluster.nodes.values()
    bolt = f"--bolt-address={_next_port(last.bolt_address)} " if last.bolt_address else ""
    name = f"node{len(cluster.nodes) + 1}"
    return (
        "\nAnother server joins them with:\n\n"
        f"  kotoba-cluster --node-id={name} --address={_next_port(last.address)} "
        f"--peers={last.address} \\\n"
        f"    --data-dir={shlex.quote(str(cluster.folder / name))} \\\n"
        f"    {bolt}--cluster-secret-file={shlex.quote(str(cluster.secret_file))}"
    )


def _next_port(address: str) -> str:
    host, _, port = address.rpartition(":")
    return f"{host}:{int(port) + 1}"


def _what_stays(cluster: LocalCluster) -> str:
    if cluster.is_temporary:
        return " and removes its data."
    return f"; its data stays in {cluster.folder}."


def _watch(cluster: LocalCluster, stopped: threading.Event) -> None:
    """Report each server's death once, and fail when none is left."""
    reported: set[str] = set()
    while not stopped.wait(0.25):
        for node in cluster.dead():
            if node.node_id not in reported:
                reported.add(node.node_id)
                print(_exit_report(node), file=sys.stderr)
        if len(reported) == len(cluster.nodes):
            raise CommandFailed("every server has died")


def _exit_report(node: LocalNode) -> str:
    code = node.process.poll() if node.process is not None else None
    how = f"was killed by signal {-code}" if code is not None and code < 0 else f"ended ({code})"
    return f"{node.node_id} {how}; its last lines:\n{node.log_tail()}"


def _one_line(error: ClusterFailed) -> str:
    """Return the error and the last line of the server's output."""
    lines = [line for line in str(error).splitlines() if line.strip()]
    return lines[0] if len(lines) == 1 else f"{lines[0]} {lines[-1]}"
