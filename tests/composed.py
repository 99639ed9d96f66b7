"""Parses the Compose files and runs their services as local processes, without Docker.

Each server runs as in its container, with local ports and folders substituted.
"""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import yaml

from kotoba_server.daemon.dev_cluster import HOST, free_ports
from tests.documents import DEFAULT_URL, ROOT

__all__ = ["DOCKERFILE", "FILES", "PREFIX", "Composed", "Running", "running"]

PREFIX: Final = "KOTOBA_"
DOCKERFILE: Final = (ROOT / "Dockerfile").read_text().replace("\\\n", "")
FILES: Final[dict[str, tuple[str, ...]]] = {
    "insecure": ("compose.yaml",),
    "secure": ("compose.yaml", "compose.secure.yaml"),
}
STOP_S: Final = 45
"""The same as ``stop_grace_period``."""


class Composed:
    """The merged services of Compose files, with every variable at its default.

    Later files override earlier ones.
    """

    def __init__(self, files: Sequence[str]) -> None:
        self.services: dict[str, dict[str, Any]] = {}
        self.volumes: set[str] = set()
        for file in files:
            text = re.sub(r"\$\{\w+:-(.*?)\}", r"\1", (ROOT / file).read_text())
            document = yaml.safe_load(text)
            self.volumes |= document["volumes"].keys()
            for name, service in document["services"].items():
                self.services[name] = _over(self.services.get(name, {}), service)
        self.nodes = [name for name in self.services if re.fullmatch("node[0-9]", name)]

    def variables_of(self, service: str) -> dict[str, str]:
        """Return a container's environment: the image's, overridden by the service's."""
        of_image = re.findall(rf"\b({PREFIX}\w+)=(\S+)", DOCKERFILE)
        return {**dict(of_image), **self.services[service].get("environment", {})}

    def volumes_of(self, service: str) -> dict[str, str]:
        """Return the volume or folder for each mount point."""
        mounts = [volume.split(":") for volume in self.services[service]["volumes"]]
        return {mount[1]: mount[0] for mount in mounts}


def _over(below: dict[str, Any], above: dict[str, Any]) -> dict[str, Any]:
    merged = {**below, **above}
    merged["environment"] = {**below.get("environment", {}), **above.get("environment", {})}
    merged["volumes"] = [*below.get("volumes", []), *above.get("volumes", [])]
    return merged


class Running:
    """Compose services run as local processes. Their volumes are subfolders of ``folder``."""

    def __init__(self, composed: Composed, folder: Path) -> None:
        self._composed = composed
        self._folder = folder
        ports = free_ports(3 * len(composed.nodes))  # in one call, to avoid duplicates
        self._ports, self._peer_ports, self._bolt_ports = (
            dict(zip(composed.nodes, ports[first::3], strict=True)) for first in range(3)
        )
        self._nodes: dict[str, subprocess.Popen[bytes]] = {}

    def path(self, volume: str) -> Path:
        path = self._folder / volume
        path.mkdir(exist_ok=True)
        return path

    def environment(self, service: str) -> dict[str, str]:
        variables = {f"{PREFIX}URL": DEFAULT_URL, **self._composed.variables_of(service)}
        here = {name: self._here(str(value), service) for name, value in variables.items()}
        kept = {name: value for name, value in os.environ.items() if not name.startswith(PREFIX)}
        commands = str(Path(sys.executable).parent)
        return {**kept, **here, "PATH": f"{commands}{os.pathsep}{os.environ['PATH']}"}

    def _here(self, text: str, service: str) -> str:
        """Replace the container's addresses and folders in ``text`` with local ones."""
        here = {"{}:8080": self._ports, "{}:7080": self._peer_ports, "{}:7687": self._bolt_ports}
        for host, ports in here.items():
            for node, port in ports.items():
                text = text.replace(host.format(node), f"{HOST}:{port}")
            if service in ports:
                for own in ("0.0.0.0", "localhost", "127.0.0.1"):
                    text = text.replace(host.format(own), f"{HOST}:{ports[service]}")
        for inside, volume in self._composed.volumes_of(service).items():
            text = re.sub(rf"^{inside}\b", str(self.path(volume)), text)
        return text

    def do(self, service: str) -> None:
        """Run a one-shot service. ``chown`` is disabled, so the test's user keeps the files."""
        (script,) = self._composed.services[service]["command"]
        subprocess.run(
            ["sh", "-euc", "chown() { :; }\n" + script.replace("$$", "$")],
            cwd=self._here(self._composed.services[service]["working_dir"], service),
            env=self.environment(service),
            check=True,
            timeout=60,
        )

    def start(self, node: str) -> None:
        self._nodes[node] = subprocess.Popen(["kotoba-cluster"], env=self.environment(node))

    def run(self, node: str, *command: str) -> str:
        """Emulate ``docker compose exec`` and return the output."""
        environment = self.environment(node)
        return subprocess.run(
            command, env=environment, capture_output=True, text=True, check=True, timeout=60
        ).stdout

    def stop(self) -> Mapping[str, int]:
        """Stop all servers as Docker does and return their exit codes."""
        for process in self._nodes.values():
            process.send_signal(signal.SIGTERM)
        try:
            return {node: process.wait(STOP_S) for node, process in self._nodes.items()}
        finally:
            for process in self._nodes.values():
                process.kill()
                process.wait()


@contextmanager
def running(composed: Composed, folder: Path) -> Iterator[Running]:
    services = Running(composed, folder)
    try:
        yield services
    finally:
        services.stop()
