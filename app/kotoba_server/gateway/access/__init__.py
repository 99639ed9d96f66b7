"""Access control for HTTP, WebSocket and Bolt: authentication, roles, rate limits and audit."""

from kotoba_server.gateway.access.admission import Access, database_of, note_write, used_by
from kotoba_server.gateway.access.authentication import (
    client_of,
    digest_of,
    executor_of,
    identity_of,
    new_key,
)
from kotoba_server.gateway.access.roles import OPEN, READ, ROLES, ROUTES, SIGNED_IN, Need

__all__ = [
    "OPEN",
    "READ",
    "ROLES",
    "ROUTES",
    "SIGNED_IN",
    "Access",
    "Need",
    "client_of",
    "database_of",
    "digest_of",
    "executor_of",
    "identity_of",
    "new_key",
    "note_write",
    "used_by",
]
