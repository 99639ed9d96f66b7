"""Whom the commands trust when they speak TLS: the system's authorities, and ``--tls-ca``."""

from __future__ import annotations

import ssl
from functools import cache
from pathlib import Path

from kotoba_server.command_errors import CommandFailed

__all__ = ["tls_for", "trust"]


def tls_for(url: str) -> ssl.SSLContext | None:
    """What is needed to ask at ``url``."""
    return _context() if url.startswith("https:") else None


@cache
def _context() -> ssl.SSLContext:
    """The one context of this process: reading the system's authorities takes 10 ms or more."""
    return ssl.create_default_context()


def trust(authorities: Path) -> None:
    """From now on, in this process. Raises CommandFailed."""
    try:
        _context().load_verify_locations(authorities)
    except OSError as error:  # an SSLError is one
        why = "it has no certificate in PEM" if isinstance(error, ssl.SSLError) else error.strerror
        raise CommandFailed(f"--tls-ca: cannot use {authorities}: {why}", exit_code=2) from None
