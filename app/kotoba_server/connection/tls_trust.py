"""TLS trust store of the commands: the system's certificate authorities, and ``--tls-ca``."""

import ssl
from functools import cache
from pathlib import Path

from kotoba_server.command_errors import CommandFailed

__all__ = ["tls_for", "trust"]


def tls_for(url: str) -> ssl.SSLContext | None:
    """Return the TLS context for ``url``, or None for plain HTTP."""
    return _context() if url.startswith("https:") else None


@cache
def _context() -> ssl.SSLContext:
    """Return the shared context. Loading the system's authorities takes 10 ms or more."""
    return ssl.create_default_context()


def trust(authorities: Path) -> None:
    """Trust additional authorities for the rest of this process. Raises CommandFailed."""
    try:
        _context().load_verify_locations(authorities)
    except OSError as error:  # includes SSLError
        why = "it has no certificate in PEM" if isinstance(error, ssl.SSLError) else error.strerror
        raise CommandFailed(f"--tls-ca: cannot use {authorities}: {why}", exit_code=2) from None
    # This flag refuses a root without key usage, as `openssl req -x509` makes it.
    _context().verify_flags &= ~ssl.VERIFY_X509_STRICT
