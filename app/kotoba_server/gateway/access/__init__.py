"""Access control for HTTP, WebSocket and Bolt: authentication, roles, rate limits and audit."""

from kotoba_server.gateway.access.admission import Access
from kotoba_server.gateway.access.authentication import new_key
from kotoba_server.gateway.access.caller import Caller, attach_caller, caller_of
from kotoba_server.gateway.access.credentials import digest_of
from kotoba_server.gateway.access.roles import OPEN, READ, ROLES, ROUTES

__all__ = [
    "OPEN",
    "READ",
    "ROLES",
    "ROUTES",
    "Access",
    "Caller",
    "attach_caller",
    "caller_of",
    "digest_of",
    "new_key",
]
