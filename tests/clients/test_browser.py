"""Tests the TypeScript client in a real browser. Skipped without ``chromium``."""

import json
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Final

import httpx
import pytest
from websockets.sync.client import ClientConnection, connect

from kotoba_server.daemon.dev_cluster import HOST, LocalCluster
from tests.documents import ROOT
from tests.prerequisites import missing

SOURCE: Final = ROOT / "clients" / "typescript"
NODE: Final = ROOT / ".venv" / "clients" / "bin" / "node"
BROWSER: Final = shutil.which("chromium")
KEY: Final = "0123456789abcdef" * 4
START_S: Final = 60.0
PAGE_S: Final = 60.0

PROGRAM: Final = """(async () => {
  const { Client } = await import("%s/index.js");
  const client = new Client(location.origin, { apiKey: "%s" });
  const events = client.events({ types: ["Change"] });
  await events.next();

  const id = 9007199254740993n;
  const written = [];
  for (let number = 0; number < 10; number += 1) {
    const { cid } = await client.createNode("Person", { number, id });
    await client.updateNode(cid, { isDone: true });
    written.push(cid, cid);
  }
  const changed = [];
  for await (const event of events) {
    if (event.type === "Change") changed.push(event.cid);
    if (changed.length === written.length) break;
  }
  const where = { property: "id", op: "eq", value: id };
  return { written, changed, found: await client.findNodes("Person", { where }).count() };
})()"""

pytestmark = [pytest.mark.process, pytest.mark.slow]


class _Files(SimpleHTTPRequestHandler):
    def end_headers(self) -> None:
        self.send_header("Access-Control-Allow-Origin", "*")
        super().end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def package(tmp_path: Path) -> Iterator[str]:
    """Serve the compiled modules and yield their URL."""
    compiler = SOURCE / "node_modules" / "typescript" / "bin" / "tsc"
    subprocess.run([NODE, compiler, "-p", SOURCE, "--outDir", tmp_path / "dist"], check=True)
    handler = partial(_Files, directory=str(tmp_path / "dist"))
    with ThreadingHTTPServer((HOST, 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://{HOST}:{server.server_port}"
        server.shutdown()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    key = tmp_path / "admin.key"
    key.write_text(KEY)
    key.chmod(0o600)
    with LocalCluster(3, folder=tmp_path / "nodes", options={"admin_key_file": key}) as nodes:
        nodes.wait_ready(START_S)
        yield nodes


def test_a_browser_page_writes_reads_and_subscribes(
    package: str, cluster: LocalCluster, tmp_path: Path
) -> None:
    if BROWSER is None:
        missing("chromium")
    page = f"{cluster.urls[0]}/livez"  # any page of the server's origin
    said = run_in(page, PROGRAM % (package, KEY), tmp_path / "profile")
    assert len(said["written"]) == 20
    assert said["changed"] == said["written"]
    assert said["found"] == 10


def run_in(page: str, program: str, profile: Path) -> Any:
    """Evaluate ``program`` in ``page`` and return the result."""
    assert BROWSER is not None
    options = ("--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage")
    with subprocess.Popen(
        [BROWSER, *options, "--remote-debugging-port=0", f"--user-data-dir={profile}", page],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as browser:
        try:
            with connect(_debugger_of(profile, page), max_size=None) as socket:
                while not _evaluate(
                    socket, f"location == '{page}' && document.readyState == 'complete'"
                ):
                    time.sleep(0.1)
                return _evaluate(socket, program)
        finally:
            browser.terminate()


def _debugger_of(profile: Path, page: str) -> str:
    """The WebSocket that controls the page."""
    deadline = time.monotonic() + PAGE_S
    while time.monotonic() < deadline:
        time.sleep(0.1)
        port = profile / "DevToolsActivePort"
        if port.exists() and (lines := port.read_text().splitlines()):
            for target in httpx.get(f"http://{HOST}:{lines[0]}/json/list").json():
                if target["url"] == page:
                    return str(target["webSocketDebuggerUrl"])
    raise AssertionError("the browser does not open the page")


def _evaluate(socket: ClientConnection, program: str) -> Any:
    parameters = {"expression": program, "awaitPromise": True, "returnByValue": True}
    socket.send(json.dumps({"id": 1, "method": "Runtime.evaluate", "params": parameters}))
    answer = json.loads(socket.recv(PAGE_S))
    if "error" in answer:  # the page has not loaded yet
        return None
    assert "exceptionDetails" not in answer["result"], answer
    return answer["result"]["result"]["value"]
