"""HTTP client with which a standby cluster reads from its primary, using an API key and TLS.

It contacts only the configured primary addresses, uses no proxy from the environment and follows no
redirect, so the key is sent nowhere else.
"""

import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import orjson

from cluster_core.errors import KotobaError, NotFound, Unavailable, Unreachable
from kotoba_server.peers.http_get import trust_also

if TYPE_CHECKING:
    import httpx

__all__ = ["FOLLOWERS_PATH", "QUESTION_TYPE", "HttpPrimaryClient"]

FOLLOWERS_PATH: Final = "/v1/followers"
QUESTION_TYPE: Final = "application/msgpack"

ANSWER_BYTES_MAX: Final = 20 << 20
"""The largest segment plus the response header that precedes it."""

CONNECT_S: Final = 2.0


class HttpPrimaryClient:
    """Implements ``ports.OtherCluster``. ``authorities`` are trusted beside the system's."""

    def __init__(self, addresses: Sequence[str], key: str | None, authorities: Path | None) -> None:
        self.addresses = addresses
        self._key = key
        self._authorities = authorities
        self._client: httpx.AsyncClient | None = None

    async def ask(self, address: str, question: bytes) -> bytes:
        import httpx

        assert address in self.addresses
        try:
            request = self._connected().stream("POST", address + FOLLOWERS_PATH, content=question)
            async with request as response:
                body = await _body_of(response)
        except (httpx.HTTPError, OSError) as error:
            raise Unreachable(f"it cannot be reached: {error or type(error).__name__}") from None
        if response.status_code != 200:
            raise _refusal(response.status_code, body)
        return body

    def _connected(self) -> httpx.AsyncClient:
        import httpx

        if self._client is None:
            authorities = self._authorities
            trusted = trust_also(authorities) if authorities else ssl.create_default_context()
            key = {} if self._key is None else {"authorization": f"Bearer {self._key}"}
            self._client = httpx.AsyncClient(
                headers={"content-type": QUESTION_TYPE, "accept-encoding": "identity", **key},
                verify=trusted,
                trust_env=False,
                timeout=httpx.Timeout(None, connect=CONNECT_S),
            )
        return self._client


async def _body_of(response: httpx.Response) -> bytes:
    body = bytearray()
    async for chunk in response.aiter_raw():
        body += chunk
        if len(body) > ANSWER_BYTES_MAX:
            raise Unreachable(f"its response exceeds {ANSWER_BYTES_MAX} bytes")
    return bytes(body)


def _refusal(status: int, body: bytes) -> KotobaError:
    if status in (401, 403):
        hint = "--primary-key-file must contain an admin key of the primary"
        return Unavailable(f"{_detail(body) or 'access was denied'} ({hint})")
    if (detail := _detail(body)) is None:
        return Unreachable(f"it returned status {status} and cannot serve as a primary")
    return NotFound(detail) if status == 404 else Unavailable(detail)


def _detail(body: bytes) -> str | None:
    try:
        return str(orjson.loads(body[:10_000])["detail"])
    except ValueError, KeyError, TypeError:
        return None
