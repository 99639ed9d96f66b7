"""Settings for ``--processes``: expands a machine's settings into those of its servers.

Each process is a complete server with its own name, ports and folder. The cluster knows only that
they share a zone (``cluster_core/topology/placement/zones.py``).
"""

import re
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

from cluster_core.common.versioning.data_format import has_data
from kotoba_server.settings import NodeSettings, SettingError, load_settings, parse_address
from kotoba_server.settings.memory import budget_of_each

__all__ = ["check_folders", "nodes_of"]

_NODE: Final = "{node}"
"""Placeholder in certificate and key paths, because a certificate names a single server."""


def nodes_of(machine: NodeSettings) -> list[NodeSettings]:
    """Return the settings of each process. Raises SettingError."""
    count = machine.processes
    assert count is not None
    _check_ports(machine, count)
    _check_certificates(machine)
    # Assume that every peer machine runs as many processes. A join needs only one to respond.
    firsts = dict.fromkeys([*machine.peers, machine.peer_advertised or machine.advertised])
    peers = tuple(_shifted(first, by) for first in firsts for by in range(count))
    given = machine.given()
    shared = {
        **given,
        "memory_bytes_max": budget_of_each(given.get("memory_bytes_max"), count),
        "zone": machine.zone or machine.node_id,
        "peers": peers,
        "stop_on_stdin_eof": True,
    }
    return [load_settings(NodeSettings, shared | _own(machine, place)) for place in range(count)]


def check_folders(machine: NodeSettings) -> None:
    """Raise SettingError if these settings would leave out a server that has data.

    Its replicas would be missing, and the others might bootstrap an empty cluster beside it.
    """
    folder, count = machine.data_path, machine.processes
    if has_data(folder):
        if count is None:
            return
        raise SettingError(
            f"{folder} has the data of a server without --processes: let the processes join with "
            "another --data-dir and other ports, then remove that server"
        )
    running = {_name(machine, place) for place in range(count or 0)}
    own = re.compile(rf"{re.escape(machine.node_id) if count is None else '.+'}-\d+")
    found = {one.name for one in folder.glob("*-*") if own.fullmatch(one.name) and has_data(one)}
    if left := sorted(found - running):
        raise SettingError(
            f"{folder} has the data of {', '.join(left)}, which would not run: start with "
            f"--node-id and --processes as before. For fewer, then run kotoba members remove "
            f"{left[-1]} and delete its folder"
        )


def _own(machine: NodeSettings, place: int) -> dict[str, Any]:
    name = _name(machine, place)
    own: dict[str, Any] = {"node_id": name, "data_dir": machine.data_path / name}
    for setting in ("address", "advertise", "peer_address", "bolt_address", "bolt_advertise"):
        if (address := getattr(machine, setting)) is not None:
            own[setting] = _shifted(address, place)
    for setting in ("tls_cert", "tls_key", "client_tls_cert", "client_tls_key"):
        if (path := getattr(machine, setting)) is not None:
            own[setting] = Path(str(path).replace(_NODE, name))
    return own


def _name(machine: NodeSettings, place: int) -> str:
    return f"{machine.node_id}-{place + 1}"


def _shifted(address: str, by: int) -> str:
    host, _, port = address.rpartition(":")
    return f"{host}:{int(port) + by}"


def _check_ports(machine: NodeSettings, count: int) -> None:
    given = (machine.advertised, machine.peer_advertised, machine.bolt_advertised, *machine.peers)
    firsts = sorted({parse_address(address) for address in given if address is not None})
    for (host, port), (next_host, next_port) in pairwise(firsts):
        if host == next_host and next_port - port < count:
            raise SettingError(
                f"--processes: {count} of them take the ports {port} to {port + count - 1} of "
                f"{host}, and {next_port} is given too; an address is the first of its machine"
            )


def _check_certificates(machine: NodeSettings) -> None:
    needs_own = machine.tls_cert is not None and machine.tls_shared_name is None
    if needs_own and _NODE not in str(machine.tls_cert):
        raise SettingError(
            f"--tls-cert: each process needs a certificate of its own. Write {_NODE} for its name, "
            f"such as {_name(machine, 0)}: certs/{_NODE}.crt, and certs/{_NODE}.key"
        )
