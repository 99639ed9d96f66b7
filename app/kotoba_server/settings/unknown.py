"""Unknown ``KOTOBA_`` variables, which are usually mistyped settings.

They get a warning instead of an error, because other programs may use the prefix too.
"""

import re
from collections.abc import Mapping
from typing import Final

from kotoba_server.client_settings import CLIENT_VARIABLES, PREFIX, nearest_variable, variable_of
from kotoba_server.settings.model import NodeSettings

__all__ = ["unknown_variable_warnings"]

_SETTINGS: Final = CLIENT_VARIABLES | set(map(variable_of, NodeSettings.model_fields))
_OF_THE_CHART: Final = "KOTOBA_AUTH_PASSWORD"
"""The Helm chart builds ``KOTOBA_AUTH`` from it."""

_RETIRED: Final = {
    "KOTOBA_FAIL_AFTER_MS": "KOTOBA_FAILURE_TIMEOUT_MS",
    "KOTOBA_FOLLOW_CA": "KOTOBA_PRIMARY_CA",
    "KOTOBA_FOLLOW_KEY_FILE": "KOTOBA_PRIMARY_KEY_FILE",
    "KOTOBA_FOLLOW_SOURCES": "KOTOBA_PRIMARY_ADDRESSES",
    "KOTOBA_FULL_SYNC_INTERVAL_MS": "KOTOBA_CONSISTENCY_CHECK_INTERVAL_MS",
    "KOTOBA_FULL_SYNC_SHARE": "KOTOBA_CONSISTENCY_CHECK_SHARE",
    "KOTOBA_WARM_BYTES_MAX": "KOTOBA_CACHE_BYTES_MAX",
}
"""Names that 0.9.0 accepted, with their successors. The most similar setting is another one."""

_SERVICE_LINK: Final = re.compile(
    r"\w+_(SERVICE_(HOST|PORT(_\w+)?)=|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?="
    r"|PORT=(tcp|udp|sctp)://)"
)
"""The start of each ``NAME=value`` that Kubernetes gives a pod for a service of its namespace.
Only the value tells ``KOTOBA_BOLT_PORT=7687``, which is a mistake, from such a variable."""


def unknown_variable_warnings(environment: Mapping[str, str]) -> list[str]:
    """Return one line for each unknown variable. It never has the value, which may be a secret."""
    return [_warning(name) for name in sorted(environment) if _is_unknown(name, environment[name])]


def _is_unknown(name: str, value: str) -> bool:
    name = name.upper()  # as the server reads it
    is_known = name in _SETTINGS or name == _OF_THE_CHART or _SERVICE_LINK.match(f"{name}={value}")
    return name.startswith(PREFIX) and not is_known


def _warning(name: str) -> str:
    nearest = _RETIRED.get(name.upper()) or nearest_variable(name, _SETTINGS)
    advice = f"; did you mean {nearest}?" if nearest else ""
    return f"{name} is not a setting, and is ignored{advice}"
