"""Which node the commands ask, with which key, and whom they trust."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kotoba_server.cli.connection.api_key import use_key
from kotoba_server.client_settings import ClientSettings, SettingError
from kotoba_server.command_errors import CommandFailed

__all__ = ["connect"]


def connect(given: Mapping[str, Any]) -> str:
    """The URL of a node of the cluster, by the options ``url``, ``key_file`` and ``tls_ca``.

    Of several that are named, one that serves. Raises CommandFailed.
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
