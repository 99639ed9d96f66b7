"""Request attributes for the audit log and the query log, in any protocol."""

from collections.abc import Sequence
from functools import cached_property
from typing import Final

from cluster_core.common.security.principals import Principal
from kotoba_server.request_ids import request_id_in

__all__ = ["VISITOR", "RequestInfo"]

VISITOR: Final = Principal("", "")
"""The identity of a request that is not authenticated, or whose route is public."""


class RequestInfo:
    """The origin and the users of an HTTP request, or of a Bolt connection's current message."""

    identity = VISITOR
    """The authenticated principal as of the latest check. Rate limits and audit refer to it."""
    impersonated: Principal | None = None
    headers: Sequence[tuple[bytes, bytes]] = ()

    def __init__(
        self, protocol: str, address: tuple[str, int] | None, method: str | None, path: str
    ) -> None:
        """A WebSocket has no ``method``. Bolt's is ``BOLT``, with the message as its ``path``."""
        self.protocol, self.address, self.method, self.path = protocol, address, method, path

    @cached_property
    def request_id(self) -> bytes:
        return request_id_in(self.headers)
