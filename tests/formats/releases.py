"""The releases whose stored data must stay readable, and what their recorders share.

A recorder runs real servers from a release's commit. It archives their files together with
``facts.json``, which has what that release answered. A test then needs only the archive.
"""

import asyncio
import gzip
import io
import json
import tarfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import httpx

from cluster_core.cluster import KotobaCluster
from cluster_core.common.release import VERSION
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.gateway.main import create_app
from tests.formats.folder import KEPT
from tests.previous_release import extract, python_path

__all__ = [
    "PATIENCE_S",
    "RELEASES",
    "ClockFrom",
    "back_up",
    "client_of",
    "cypher",
    "facts_of",
    "is_at_least",
    "pack",
    "recorded",
    "restore",
    "send",
    "servers_of",
    "until",
]

RELEASES: Final = {
    "format-4": "2186952",
    "format-5": "ec3b85b",
    "0.2.0": "bd8746e",
    "0.3.0": "b302fe0",
    "0.4.0": "aefab62",
    "0.5.0": "eb5939c",
    "0.6.0": "87a07ad",
    "0.7.0": "451635f",
    "0.8.0": "56c57f4",
    "0.9.0": "9af240f",
}
"""Commits, oldest first. The first two precede 0.2.0, and no earlier format had backups."""

PATIENCE_S: Final = 120.0


class ClockFrom:
    """A clock that starts at ``wall_ms``, whatever today's date is."""

    def __init__(self, wall_ms: int) -> None:
        self._offset_s = wall_ms / 1000 - time.monotonic()

    def wall_ms(self) -> int:
        return int((self._offset_s + time.monotonic()) * 1000)

    def steady_s(self) -> float:
        return time.monotonic()

    uptime_s = steady_s


def is_at_least(release: str, first: str) -> bool:
    order = [*RELEASES, VERSION]
    return order.index(release) >= order.index(first)


def servers_of(
    release: str,
    count: int,
    folder: Path,
    options: Mapping[str, object],
    variables: Mapping[str, str] | None = None,
) -> LocalCluster:
    """Return servers that will run ``release``. The number of this tree stands for this tree."""
    cluster = LocalCluster(count, folder=folder, options=options, variables=variables)
    if release == VERSION and release not in RELEASES:
        return cluster
    paths = ["app", "cluster_core"]
    if is_at_least(release, "0.4.0"):
        paths.append("clients/python")
    source = extract(RELEASES[release], folder / "source", paths)
    package = "kotoba_server" if is_at_least(release, "0.3.0") else "app"
    for server in cluster.nodes.values():
        command = [package if word == "kotoba_server" else word for word in server.command]
        server.command = ["env", python_path(source), *command]
    return cluster


@asynccontextmanager
async def client_of(server: KotobaCluster | str, key: str = "") -> AsyncIterator[httpx.AsyncClient]:
    """Yield a client of the server at a URL, or of one in this process."""
    headers = {"authorization": f"Bearer {key}"} if key else {}
    if isinstance(server, str):
        url, transport = server, None
    else:
        url, transport = "http://server", httpx.ASGITransport(create_app(server, hosts=("server",)))
    async with httpx.AsyncClient(
        base_url=url, transport=transport, headers=headers, timeout=PATIENCE_S, trust_env=False
    ) as http:
        yield http


async def send(http: httpx.AsyncClient, method: str, path: str, body: object = None) -> Any:
    """Return the JSON of a response that must be a success."""
    response = await http.request(method, path, json=body)
    assert response.is_success, (path, body, response.text)
    return response.json() if response.content else None


async def cypher(http: httpx.AsyncClient, statement: str) -> list[list[Any]]:
    return (await send(http, "POST", "/v1/cypher", {"statement": statement}))["rows"]


async def until(holds: Callable[[], Awaitable[object]]) -> None:
    async with asyncio.timeout(PATIENCE_S):
        while not await holds():  # noqa: ASYNC110
            await asyncio.sleep(0.02)


async def back_up(http: httpx.AsyncClient, target: Path) -> None:
    """Add a backup to ``target``, and wait for it."""

    async def is_done() -> bool:
        (job,) = (await send(http, "GET", "/v1/backups"))["jobs"]
        assert job["backups"][0]["state"] != "failed", job
        return job["backups"][0]["state"] == "done"

    await send(http, "POST", "/v1/backups", {"target": str(target), "share": 1})
    await until(is_done)


async def restore(http: httpx.AsyncClient, target: Path, **options: object) -> None:
    """Restore the backups in ``target``, and wait until the cluster is open."""

    async def is_done() -> bool:
        status = await send(http, "GET", "/v1/restore")
        assert status["state"] not in {"damaged", "differs"}, status
        return status["state"] == "done"

    await send(http, "POST", "/v1/restore", {"target": str(target), **options})
    await until(is_done)


def pack(name: str, folder: Path, files: Iterable[Path], facts: object) -> None:
    """Archive ``files`` under their paths in ``folder``, without owners and times."""
    contents = {path.relative_to(folder).as_posix(): path.read_bytes() for path in sorted(files)}
    contents["facts.json"] = json.dumps(facts, indent=1, ensure_ascii=False).encode()
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for path, content in contents.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    (KEPT / f"{name}.tar.gz").write_bytes(gzip.compress(packed.getvalue(), mtime=0))


def recorded(kind: str) -> list[str]:
    """Return the releases that have an archive ``<kind>-<release>.tar.gz``."""
    names = (path.name.removesuffix(".tar.gz") for path in KEPT.glob(f"{kind}-*.tar.gz"))
    return sorted(name.removeprefix(f"{kind}-") for name in names)


def facts_of(name: str) -> Any:
    with tarfile.open(KEPT / f"{name}.tar.gz") as archive:
        return json.load(archive.extractfile("facts.json"))
