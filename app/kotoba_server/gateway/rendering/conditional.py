"""Conditional reads with If-None-Match (RFC 9110, section 13.1.2)."""

from typing import Final

from starlette.types import Scope

from kotoba_server.gateway.problems import HttpResponse

__all__ = ["IF_NONE_MATCH", "unless_cached"]

IF_NONE_MATCH: Final = b"if-none-match"


def unless_cached(response: HttpResponse, scope: Scope) -> HttpResponse:
    """Return 304 instead of ``response`` if the request lists its entity tag.

    Our tags are CIDs, which contain no quotes or commas, so a substring search is the weak
    comparison that the RFC asks for.
    """
    for name, tags in scope["headers"]:
        if name == IF_NONE_MATCH and (tags == b"*" or dict(response.headers)[b"etag"] in tags):
            headers = [it for it in response.headers if not it[0].startswith(b"content-")]
            return HttpResponse(304, headers, b"")
    return response
