"""Chooses the format of an error response: Neo4j's in its APIs, else a problem document."""

from starlette.types import Scope

from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.neo4j.errors import error_json, errors_response
from kotoba_server.gateway.problems import HttpResponse, presentable
from kotoba_server.gateway.rendering.errors import error_response

__all__ = ["response_for"]


def response_for(exception: Exception, scope: Scope) -> HttpResponse:
    if "is_neo4j" not in scope:
        return error_response(exception, scope)
    error = presentable(exception, doing=f"answering {scope['path']!r}")
    caller_of(scope).log_failure(error)
    return errors_response(error, scope, {"errors": [error_json(error)]}, error.status)
