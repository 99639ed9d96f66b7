"""Web dashboard: serves its page and static files. Browsers get it at ``/``.

The sources are in ``clients/dashboard``. Installation and ``make dashboard`` build the folder
``page`` from them.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, RedirectResponse, Response
from starlette.staticfiles import StaticFiles
from starlette.types import Scope

from kotoba_server.gateway.access.origin_checks import guards
from kotoba_server.gateway.access.proxies import public_prefix

if TYPE_CHECKING:
    from fastapi import FastAPI

__all__ = ["DASHBOARD", "add_dashboard", "wants_dashboard"]

DASHBOARD: Final = "/dashboard"
PAGE: Final = Path(__file__).with_name("page")
MISSING: Final = """\
<!doctype html><html lang="en"><meta charset="utf-8"><title>Kotoba</title>
<p>The dashboard is not built: run <code>make dashboard</code> in the source folder of this server,
then load this page again. <a href="docs">The API</a> is available.</p></html>
"""


def wants_dashboard(scope: Scope) -> bool:
    """Return True if a browser is opening a page. Other clients get JSON at ``/``."""
    return scope["method"] in ("GET", "HEAD") and any(
        name == b"accept" and b"text/html" in value for name, value in scope["headers"]
    )


def add_dashboard(api: FastAPI) -> None:
    """Add the dashboard's routes. They need no key because the files contain no cluster data."""

    @api.get(DASHBOARD, include_in_schema=False)
    async def dashboard(request: Request) -> Response:
        prefix = public_prefix(request.scope)
        if prefix and request.scope.get("raw_path") == prefix.encode():
            return RedirectResponse(f"{prefix}/")  # the page links to its files by relative paths
        headers = _headers(request, request.app.state.database.addresses())
        index = PAGE / "index.html"
        if not index.exists():
            return HTMLResponse(MISSING, status_code=503, headers=headers)
        return FileResponse(index, headers=headers)

    api.mount(f"{DASHBOARD}/", _Files(directory=PAGE, check_dir=False), name="dashboard-files")


class _Files(StaticFiles):
    async def check_config(self) -> None:
        """Tolerate a missing folder: every file is then a 404."""

    def file_response(self, *args: object, **options: object) -> Response:
        """Serve a file that browsers must revalidate, because an upgrade changes the files.

        The page is one of the files, and a foreign site could frame it as
        ``/dashboard%2Findex.html``. So the policy of a file forbids everything.
        """
        response: Response = super().file_response(*args, **options)  # type: ignore[arg-type]
        response.headers["Cache-Control"] = "no-cache"
        response.headers.update(guards(("default-src 'none'", "frame-ancestors 'none'")))
        return response


def _headers(request: Request, members: Iterable[str]) -> dict[str, str]:
    """Let the page run only its own files, and reach providers and, for failover, any member."""
    scheme = request.url.scheme
    others = "".join(f" {scheme}://{one} {_socket(scheme)}://{one}" for one in members)
    if (sign_on := request.app.state.sign_on) is not None:
        for provider in sign_on.providers:
            others += "".join(f" {origin}" for origin in sorted(provider.browser_origins()))
    own = f"{_socket(scheme)}://{request.url.netloc}"
    policy = (
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "img-src 'self' data:",
        "worker-src 'self'",
        f"connect-src 'self' {own}{others}",
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
    )
    return guards(policy)


def _socket(scheme: str) -> str:
    return "wss" if scheme == "https" else "ws"
