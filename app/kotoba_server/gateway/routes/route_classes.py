"""FastAPI route classes that keep request bodies within the gateway's limits.

FastAPI reads a body of any size and parses it leniently. These classes leave both steps to
:class:`~kotoba_server.gateway.parsing.bodies.Bodies`, so every route rejects a bad body in the
same way.
"""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from fastapi import APIRouter, Request, Response
from fastapi.routing import APIRoute
from pydantic import TypeAdapter

from kotoba_server.gateway.parsing.bodies import Bodies
from kotoba_server.gateway.schemas.values import RequestModel

__all__ = ["RawRoute", "json_route", "new_router", "operation_id"]

_RouteHandler = Callable[[Request], Coroutine[Any, Any, Response]]


def operation_id(route: APIRoute) -> str:
    """Return the name of a route in OpenAPI, and so in the generated clients."""
    return route.name.lstrip("_")


new_router: Final = partial(APIRouter, generate_unique_id_function=operation_id)
"""Creates a router whose routes the application can serve as they are."""


def json_route(bytes_max: int) -> type[APIRoute]:
    """Return a route class that accepts strict JSON bodies of at most ``bytes_max``.

    An endpoint declares its body as usual and receives the validated model. A route with a body
    takes no query parameters. Routes without a declared body are not affected.
    """

    class JsonRoute(APIRoute):
        def get_route_handler(self) -> _RouteHandler:
            run_endpoint = super().get_route_handler()
            if self.body_field is None:
                return run_endpoint
            model_type: Any = self.body_field.field_info.annotation
            adapter: TypeAdapter[Any] = TypeAdapter(model_type)

            async def handle(request: Request) -> Response:
                bodies: Bodies = request.app.state.bodies
                model = await bodies.request(request.scope, request.receive, adapter, bytes_max)
                return await run_endpoint(_ParsedRequest(request, model))

            return handle

    return JsonRoute


class _ParsedRequest(Request):
    """A request whose body has already been read and validated."""

    def __init__(self, request: Request, model: RequestModel) -> None:
        super().__init__(request.scope, request.receive)
        self._model = model

    async def body(self) -> bytes:
        return b"{}"  # FastAPI calls json() only if the body is not empty.

    async def json(self) -> RequestModel:
        return self._model


class RawRoute(APIRoute):
    """A route of the fast path: its endpoint receives the unparsed request.

    The endpoint calls the same handler as the fast path, and that handler validates the request.
    The route's ``dependencies`` describe the inputs for OpenAPI; FastAPI does not evaluate them.
    """

    def get_route_handler(self) -> _RouteHandler:
        return self.endpoint
