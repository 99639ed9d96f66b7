"""Connection setup: chooses the server, the API key and the trusted certificate authorities."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kotoba_server.cli.connection.api_key import use_key
from kotoba_server.client_settings import ClientSettings, SettingError
from kotoba_server.command_errors import CommandFailed

__all__ = ["connect"]


def connect(given: Mapping[str, Any]) -> str:
    """Apply the options ``url``, ``key_file`` and ``tls_ca``, and return the URL to use.

    Among several URLs, a ready server is preferred. Raises CommandFailed.
    """
    named = {**given, "url": ",".join(given.get("url") or ()) or None}
    try:
        settings = ClientSettings.load(named)
    except SettingError as error:
        raise CommandFailed(str(error), exit_code=2) from None
    use_key(settings.key)
    if settings.tls_ca is not None:
        from kotoba_server.cli.connection.tls_trust import trust

        trust(settings.tls_ca)
    if len(settings.urls) == 1:
        return settings.urls[0]
    from kotoba_server.cli.connection.single_request import first_in_reach

    return first_in_reach(settings.urls)
