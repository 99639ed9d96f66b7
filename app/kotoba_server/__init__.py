"""The server process: HTTP gateway, Bolt, peer transport and command line.

A program that embeds a server needs two names: :class:`HttpTransport` to reach its peers, and
:func:`create_app` for the public API.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from kotoba_server.gateway.main import create_app
    from kotoba_server.peers.transport import HttpTransport

__all__ = ["HttpTransport", "create_app"]

_HOMES: Final = {
    "HttpTransport": "kotoba_server.peers.transport",
    "create_app": "kotoba_server.gateway.main",
}


def __getattr__(name: str) -> Any:
    """Import public names lazily, so that commands start quickly."""
    if name in _HOMES:
        return getattr(import_module(_HOMES[name]), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
