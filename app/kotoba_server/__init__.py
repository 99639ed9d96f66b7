"""The gateway and the command lines. Who embeds a node that serves HTTP needs two names of it:
:class:`HttpTransport` to reach its peers, and :func:`create_app` for the public API."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from cluster_core.compat.importer import install

if TYPE_CHECKING:
    from kotoba_server.gateway.main import create_app
    from kotoba_server.peers.transport import HttpTransport

__all__ = ["HttpTransport", "create_app"]

_HOMES: Final = {
    "HttpTransport": "kotoba_server.peers.transport",
    "create_app": "kotoba_server.gateway.main",
}


def __getattr__(name: str) -> Any:
    """Import a name when it is asked for, since the command lines should start at once."""
    if name in _HOMES:
        return getattr(import_module(_HOMES[name]), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


install(__name__)
