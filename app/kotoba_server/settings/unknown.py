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
    "fail_after_ms": "failure_timeout_ms",
    "follow_ca": "primary_ca",
    "follow_key_file": "primary_key_file",
    "follow_sources": "primary_addresses",
    "full_sync_interval_ms": "consistency_check_interval_ms",
    "full_sync_share": "consistency_check_share",
    "warm_bytes_max": "cache_bytes_max",
}
"""Settings that 0.9.0 accepted, with their successors, which similarity would not find."""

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
    successor = _RETIRED.get(name[len(PREFIX) :].lower())
    nearest = variable_of(successor) if successor else nearest_variable(name, _SETTINGS)
    advice = f"; did you mean {nearest}?" if nearest else ""
    return f"{name} is not a setting, and is ignored{advice}"
