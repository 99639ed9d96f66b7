"""Tests DNS resolution when the name server does not respond for one name."""

import asyncio
import socket
import threading
from typing import Any

import httpx
import pytest

from kotoba_server.daemon.process import _loop_factory


def test_a_hanging_lookup_is_issued_once_and_blocks_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    hanging: list[threading.Thread] = []
    over = threading.Event()

    def look_up(host: str | bytes, *_: Any) -> list[Any]:
        if host == "living":
            return []
        if host != "unknown":
            hanging.append(threading.current_thread())
            over.wait()
        raise socket.gaierror("not known")

    async def dial() -> None:
        async with httpx.AsyncClient(timeout=0.05, trust_env=False) as client:
            for _ in range(5):
                with pytest.raises(httpx.ConnectTimeout):
                    await client.get("http://dead.invalid")
        loop = asyncio.get_running_loop()
        assert await loop.getaddrinfo("living", 1) == []
        with pytest.raises(socket.gaierror):
            await loop.getaddrinfo("unknown", 1)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    try:
        with asyncio.Runner(loop_factory=_loop_factory()) as runner:
            runner.run(dial())
    finally:
        over.set()
    (thread,) = hanging
    assert thread.daemon
    thread.join()
