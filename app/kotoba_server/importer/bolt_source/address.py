"""The address and credentials of a source database, from the options of ``kotoba import``."""

import os
import re
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import unquote, urlsplit

from kotoba_server.client_settings import password_in
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.formats.signatures import DUMP_STEPS
from kotoba_server.importer.options import ImportOptions

__all__ = ["PASSWORD_VARIABLE", "Address", "address_of"]

PASSWORD_VARIABLE: Final = "KOTOBA_FROM_PASSWORD"
_PORT: Final = 7687
_URL: Final = re.compile(
    r"(?P<scheme>(?:neo4j|bolt)(?:\+s|\+ssc)?)://(?:(?P<login>.*)@)?"
    r"(?P<server>[^/?#@\s]+)(?:/(?P<database>[^/?#@\s]*))?(?P<query>\?[^#@\s]*)?",
    re.DOTALL,
)
"""The login extends to the last ``@``, so that a password with ``/`` or ``#`` is never shown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Address:
    scheme: str
    server: str
    """The host and port."""
    query: str = ""
    """The routing context, with its question mark."""
    database: str | None = None
    user: str | None = None
    password: str | None = field(default=None, repr=False)

    def __str__(self) -> str:
        return f"{self.scheme}://{self.server}" + (f"/{self.database}" if self.database else "")

    @property
    def place(self) -> str:
        """Names the database, however it is reached and by whom."""
        return f"{self.server}/{self.database or ''}".lower()


def address_of(options: ImportOptions) -> Address:
    """Raises CommandFailed, with a message that quotes no part of the URL."""
    url = _URL.fullmatch(options.from_url or "")
    server = url and _with_port(url["server"])
    if url is None and (options.from_url or "").lower().endswith(".dump"):
        raise CommandFailed(f"--from takes a server, not a dump; {DUMP_STEPS}", exit_code=2)
    if url is None or not server:
        raise CommandFailed(
            "--from: must be like neo4j://HOST:7687, with the scheme neo4j or bolt, and +s or "
            "+ssc for TLS",
            exit_code=2,
        )
    user, colon, in_url = (url["login"] or "").partition(":")
    password = unquote(in_url) if colon else os.environ.get(PASSWORD_VARIABLE) or None
    if options.from_password_file is not None:
        try:
            password = password_in(options.from_password_file)
        except ValueError as error:
            raise CommandFailed(f"--from-password-file: {error}", exit_code=2) from None
    return Address(
        scheme=url["scheme"],
        server=server,
        query=url["query"] or "",
        database=options.from_database or unquote(url["database"] or "") or None,
        user=options.from_user or unquote(user) or None,
        password=password,
    )


def _with_port(server: str) -> str | None:
    try:
        parts = urlsplit(f"//{server}")
        if not parts.hostname:
            return None
        return server if parts.port else f"{server.removesuffix(':')}:{_PORT}"
    except ValueError:
        return None
