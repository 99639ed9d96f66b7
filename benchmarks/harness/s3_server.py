"""A local S3 server, provided by moto (``pip install --group s3``)."""

import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

import httpx

from kotoba_server.daemon.dev_cluster import free_ports

__all__ = ["BUCKET", "s3_server"]

BUCKET: Final = "s3://backups"
START_S: Final = 60.0


@contextmanager
def s3_server() -> Iterator[dict[str, str]]:
    """Run an in-memory server with ``BUCKET``, and yield the environment for its clients."""
    (port,) = free_ports(1)
    endpoint = f"http://127.0.0.1:{port}"
    command = [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            _make_bucket(endpoint, server)
            yield {
                "AWS_ENDPOINT": endpoint,
                "AWS_ALLOW_HTTP": "true",
                "AWS_REGION": "us-east-1",
                "AWS_ACCESS_KEY_ID": "anybody",
                "AWS_SECRET_ACCESS_KEY": "anything",
                "NO_PROXY": "127.0.0.1",
            }
        finally:
            server.kill()


def _make_bucket(endpoint: str, server: subprocess.Popen[bytes]) -> None:
    deadline = time.monotonic() + START_S
    while server.poll() is None and time.monotonic() < deadline:
        with suppress(httpx.TransportError):
            url = f"{endpoint}/{BUCKET.removeprefix('s3://')}"
            httpx.put(url, timeout=START_S, trust_env=False).raise_for_status()
            return
        time.sleep(0.1)
    raise RuntimeError("moto does not start; is it installed? pip install --group s3")
