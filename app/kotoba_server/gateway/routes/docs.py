"""API documentation routes: ``/openapi.json``, ``/asyncapi.json``, ``/docs`` and ``/redoc``.

The pages work offline; their files come from fastapi-offline.
"""

import asyncio
from importlib.resources import files
from typing import Final

from fastapi import FastAPI, Request, Response
from fastapi.openapi.docs import get_redoc_html, get_swagger_ui_html
from fastapi.responses import HTMLResponse
from fastapi.staticfiles import StaticFiles

from kotoba_server.gateway.access.origin_checks import page_headers
from kotoba_server.gateway.access.proxies import public_prefix
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.schemas.asyncapi import asyncapi_document

__all__ = ["add_docs"]

OPENAPI: Final = "/openapi.json"
ASYNCAPI: Final = "/asyncapi.json"
STATIC: Final = "/docs-static"


def add_docs(api: FastAPI) -> None:
    """Add the routes of both documents, both pages and their static files."""
    making = asyncio.Lock()

    @api.get(OPENAPI, include_in_schema=False)
    async def openapi(request: Request) -> Response:
        """Replaces FastAPI's route, which blocks the event loop for half a second to build the
        document and for milliseconds to serialize it. This route needs no key.
        """
        async with making:
            if api.openapi_schema is None:
                await asyncio.to_thread(api.openapi)
        document = api.openapi()
        if root := public_prefix(request.scope):
            document = {**document, "servers": [{"url": root}]}
        return to_fastapi(json_response(document))

    @api.get(ASYNCAPI, include_in_schema=False)
    async def asyncapi() -> Response:
        return to_fastapi(json_response(await asyncio.to_thread(asyncapi_document)))

    static = StaticFiles(directory=str(files("fastapi_offline") / "static"))
    api.mount(STATIC, static, name="docs-static")

    @api.get("/docs", include_in_schema=False)
    async def swagger_ui(request: Request) -> HTMLResponse:
        root = public_prefix(request.scope)
        page = get_swagger_ui_html(
            openapi_url=f"{root}{OPENAPI}",
            title=f"{api.title}: API",
            swagger_js_url=f"{root}{STATIC}/swagger-ui-bundle.js",
            swagger_css_url=f"{root}{STATIC}/swagger-ui.css",
            swagger_favicon_url=f"{root}{STATIC}/favicon.png",
            swagger_ui_parameters={"validatorUrl": None, "defaultModelsExpandDepth": 0},
        )
        return _guarded(page)

    @api.get("/redoc", include_in_schema=False)
    async def redoc(request: Request) -> HTMLResponse:
        root = public_prefix(request.scope)
        page = get_redoc_html(
            openapi_url=f"{root}{OPENAPI}",
            title=f"{api.title}: API",
            redoc_js_url=f"{root}{STATIC}/redoc.standalone.js",
            redoc_favicon_url=f"{root}{STATIC}/favicon.png",
            with_google_fonts=False,
        )
        return _guarded(page)


def _guarded(page: HTMLResponse) -> HTMLResponse:
    page.headers.update(page_headers(bytes(page.body).decode()))
    return page
