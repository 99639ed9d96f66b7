"""HTTP client of ``LOAD CSV`` and single sign-on. It implements ``ports.HttpGet``.

It uses httpx's bare transport, which follows no redirect, takes no proxy or credentials from the
environment, keeps no cookies and logs no URL.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Final

from cluster_core.common.ports import HttpRequest, HttpResponse
from cluster_core.errors import Unreachable

__all__ = ["http_get", "trust_also"]

CONNECT_S: Final = 10.0
"""The caller's timeout bounds all other waits."""
_HEADERS: Final = {
    "accept": "*/*",
    "accept-encoding": "identity",
    "user-agent": "kotoba-db-cluster",
}


@asynccontextmanager
async def http_get(
    request: HttpRequest, *, trusted: ssl.SSLContext | None = None, proxy: str | None = None
) -> AsyncIterator[HttpResponse]:
    """Only HTTPS goes through ``proxy``, which could alter a plain response."""
    system = await asyncio.to_thread(_prepare)
    import httpx

    trusted = trusted or system
    try:
        tunnel = None
        if proxy is not None and request.scheme == "https":
            tunnel = httpx.Proxy(proxy, ssl_context=trusted if proxy.startswith("https:") else None)
        url = httpx.URL(
            scheme=request.scheme,
            host=request.host,
            port=request.port,
            raw_path=request.target.encode(),
        )
        headers, extensions = {**_HEADERS, **request.headers}, {"timeout": {"connect": CONNECT_S}}
        sent = httpx.Request("GET", url, headers=headers, extensions=extensions)
        async with (
            httpx.AsyncHTTPTransport(verify=trusted, proxy=tunnel, trust_env=False) as transport,
            aclosing(await transport.handle_async_request(sent)) as response,
        ):
            location = response.headers.get("location")
            yield HttpResponse(response.status_code, location, response.aiter_raw())
    except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
        subject = "the download through the proxy" if tunnel else "the download"
        raise Unreachable(f"{subject} failed: {str(error) or type(error).__name__}") from None


def trust_also(authorities: Path) -> ssl.SSLContext:
    """Return a context that trusts the certificates of a PEM file, and the system's.

    Python's default accepts an intermediate authority alone, but refuses a root without key usage,
    as ``openssl req -x509`` makes it.
    """
    context = ssl.create_default_context()
    context.load_verify_locations(authorities)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


@cache
def _prepare() -> ssl.SSLContext:
    """Import the client and load the system's authorities, which takes tenths of a second."""
    import_module("httpx")
    import_module("httpcore")
    return ssl.create_default_context()
