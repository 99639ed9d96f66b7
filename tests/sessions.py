"""Plays a document's console session, including the servers that it starts and kills."""

import re
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import httpx
import neo4j

from kotoba_server.daemon.dev_cluster import HOST, are_free, free_run
from tests.documents import COMMAND_S, Command, Shell, blocks_of, commands_of, matches

__all__ = [
    "START",
    "check",
    "connect_driver",
    "play",
    "ports_for",
    "session_of",
    "wait_until_ready",
]

START: Final = "kotoba-cluster --node-id"
_BOLT_PORTS: Final = {8080 + offset: 7687 + offset for offset in range(4)}
_CLUSTER_STATE: Final = re.compile(
    r"^kotoba (--url \S+ )?(status|members|rebalance|issues)$"
    r"|/v1/(status|health|issues|members|rebalance|partitions|distribution)|/readyz"
    r"|^\w+ standby status"
)
"""Commands that are repeated until the cluster converges on the documented output."""


def ports_for(*shown: int) -> dict[int, int]:
    """Map each documented port to a free one, and with an HTTP port its default Bolt port."""
    ports = {}
    for port in shown:
        ports[port] = free_run(1)
        if bolt := _BOLT_PORTS.get(port):
            while not are_free(ports[port] + bolt - port, 1):
                ports[port] = free_run(1)
            ports[bolt] = ports[port] + bolt - port
    return ports


def session_of(document: Path, *, under: str = "") -> list[Command]:
    """Return the commands of the console blocks; with ``under``, only those of that section."""
    blocks = blocks_of(document, "console", under=under)
    assert blocks, f"{document.name} has no session under {under!r}"
    return [command for block in blocks for command in commands_of(block)]


def play(commands: Iterable[Command], shell: Shell) -> None:
    """Check each command. Servers started in a row are awaited together, as they need a quorum."""
    starting: list[int] = []
    for command in commands:
        if command.text.startswith(START):
            (port,) = re.findall(rf"--address={HOST}:([0-9]+)", command.text)
            starting.append(shell.ports[int(port)])
        elif starting:
            wait_until_ready(starting)
            starting.clear()
        check(command, shell)
    wait_until_ready(starting)


def check(command: Command, shell: Shell) -> None:
    """Run a command and compare its output with the document."""
    if _CLUSTER_STATE.search(command.text):
        output = shell.run_until(command.text, command.shown)
    else:
        output = shell.run(command.text)
    assert matches(output, command.shown), f"{command.text}\n{output}\nshown:\n{command.shown}"


def connect_driver(shell: Shell, port: int = 7687, auth: tuple[str, str] | None = None) -> None:
    """Check that a routing driver can read at a documented Bolt port."""
    with neo4j.GraphDatabase.driver(f"neo4j://{HOST}:{shell.ports[port]}", auth=auth) as driver:
        assert driver.execute_query("MATCH (n) RETURN count(n)", routing_="r").records


def wait_until_ready(ports: Iterable[int]) -> None:
    deadline = time.monotonic() + COMMAND_S
    with httpx.Client(trust_env=False) as http:
        for port in ports:
            while not _is_ready(http, port):
                assert time.monotonic() < deadline, f"the server at port {port} is not ready"
                time.sleep(0.1)


def _is_ready(http: httpx.Client, port: int) -> bool:
    try:
        return http.get(f"http://{HOST}:{port}/readyz").is_success
    except httpx.TransportError:
        return False
