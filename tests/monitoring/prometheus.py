"""Runs a real Prometheus with the configuration and rules of ``monitoring/``.

To keep tests short, it scrapes every second, and its alerts fire without delay and look back only
``WINDOW``.
"""

import re
import subprocess
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Final

import httpx
import yaml

from kotoba_server.daemon.dev_cluster import HOST, free_ports
from tests.documents import ROOT
from tests.prerequisites import require

__all__ = ["MONITORING", "WINDOW", "Prometheus", "promtool"]

MONITORING: Final = ROOT / "monitoring"
HURRY: Final = "1s"
WINDOW: Final = "10s"
STOP_S: Final = 20.0


def promtool(*arguments: str | Path, given: str | None = None) -> None:
    """Assert that ``promtool`` succeeds with these arguments."""
    require("prometheus", "promtool")
    done = subprocess.run(
        ["promtool", *arguments], input=given, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


class Prometheus:
    """A Prometheus process that discovers its targets through ``urls``, servers of one cluster.

    For a cluster with TLS and API keys, ``tls`` is a folder laid out like the Compose volume of
    that name.
    """

    def __init__(self, folder: Path, urls: Sequence[str], tls: Path | None = None) -> None:
        require("prometheus")
        (port,) = free_ports(1)
        self._url = f"http://{HOST}:{port}"
        self._log = folder / "prometheus.log"
        self._command = [
            "prometheus",
            f"--config.file={_configuration(folder, urls, tls)}",
            f"--storage.tsdb.path={folder / 'prometheus'}",
            f"--web.listen-address={HOST}:{port}",
        ]

    def __enter__(self) -> Prometheus:
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(self._command, stdout=log, stderr=log)
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._process.terminate()
        self._process.wait(STOP_S)

    def ask(self, query: str) -> list[dict[str, Any]]:
        """Return the current result of ``query``, which is empty while Prometheus starts."""
        assert self._process.poll() is None, self._log.read_text()
        try:
            answer = httpx.get(
                f"{self._url}/api/v1/query", params={"query": query}, trust_env=False
            )
        except httpx.TransportError:
            return []
        if answer.status_code == httpx.codes.SERVICE_UNAVAILABLE:
            return []
        document = answer.json()
        assert document["status"] == "success", f"{query}: {document['error']}"
        result: list[dict[str, Any]] = document["data"]["result"]
        return result

    def firing(self) -> set[str]:
        return {one["metric"]["alertname"] for one in self.ask('ALERTS{alertstate="firing"}')}


def _configuration(folder: Path, urls: Sequence[str], tls: Path | None) -> Path:
    rules = yaml.safe_load((MONITORING / "alerts.yml").read_text())
    for rule in rules["groups"][0]["rules"]:
        rule.pop("for", None)
        rule["expr"] = re.sub(r"\[\d+[mhd]\]", f"[{WINDOW}]", rule["expr"])
    (folder / "alerts.yml").write_text(yaml.safe_dump(rules))
    name = "prometheus.yml" if tls is None else "prometheus.secure.yml"
    text = (MONITORING / name).read_text().replace("/tls/", f"{tls}/")
    configuration = yaml.safe_load(text)
    configuration["global"] = {"scrape_interval": HURRY, "evaluation_interval": HURRY}
    (nodes,) = configuration["scrape_configs"]
    asked = nodes["http_sd_configs"][0]
    nodes["http_sd_configs"] = [
        {**asked, "url": f"{url}/metrics/targets", "refresh_interval": HURRY} for url in urls
    ]
    path = folder / "prometheus.yml"
    path.write_text(yaml.safe_dump(configuration))
    return path
