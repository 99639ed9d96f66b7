"""The settings of a standalone server: its defaults, and those that an opener may choose."""

import re
from collections.abc import Mapping
from difflib import get_close_matches
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final

from pydantic import SecretStr

from kotoba_server.settings import NodeSettings, SettingError, load_settings, parse_address
from kotoba_server.settings.memory import Share
from kotoba_server.standalone.folder import CannotOpen

__all__ = ["OPENED", "as_keywords", "explicit_settings", "normalized", "values_of"]

_UNLIMITED: Final = 1 << 40
OPENED: Final = {
    "partition_count": 1,
    "disk_reserve_bytes": 8 << 20,
    "memory_bytes_max": "25%",
    "log_level": "warning",
    # All openers share one key, and have nobody to be fair to.
    "key_bytes_per_s_max": _UNLIMITED,
    "key_idempotency_max": _UNLIMITED,
}
"""The defaults of ``kotobadb.open``. It keeps three replicas, so that the graph can grow."""

_RESERVED: Final = re.compile(
    r"data_dir|processes|role|peer.*|.*advertise|.*tls.*|.*secret.*|admin_key.*|auth.*|insecure"
    r"|bolt|stay_open|stop_.*|query_log_stdout"
)
_CHOICES: Final = [name for name in NodeSettings.model_fields if not _RESERVED.fullmatch(name)]


def explicit_settings(given: Mapping[str, Any]) -> NodeSettings:
    """Load settings without ``KOTOBA_*`` variables, which are meant for some other server."""
    return load_settings(NodeSettings, {**given, "_env_prefix": "="})  # no variable's name has it


def normalized(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return an opener's settings as JSON that means the same in any process. Raises CannotOpen."""
    for name in given:
        if name not in NodeSettings.model_fields:
            similar = "".join(f"; did you mean {n}?" for n in get_close_matches(name, _CHOICES, 1))
            raise CannotOpen(f"there is no setting {name}{similar}")
        if name not in _CHOICES:
            raise CannotOpen(
                f"{name} cannot be set: this is one server on loopback, with a generated key. "
                "For anything else, serve the folder with kotoba-cluster"
            )
    try:
        values = values_of(explicit_settings({**OPENED, **given}))
    except SettingError as error:
        raise CannotOpen(as_keywords(str(error))) from None
    for name in given.keys() & {"address", "bolt_address"}:
        if not _is_loopback(parse_address(values[name])[0]):
            raise CannotOpen(f"{name} must be on loopback; kotoba-cluster serves other machines")
    return {name: values[name] for name in given}


def values_of(settings: NodeSettings) -> dict[str, Any]:
    return {name: _as_json(settings.value_of(name)) for name in _CHOICES}


def as_keywords(message: str) -> str:
    """Spell the options in a message as keyword arguments."""

    def keyword(option: re.Match[str]) -> str:
        name = option[1].replace("-", "_")
        return name if name in _CHOICES else option[0]

    return re.sub(r"(?<![^\s(])--([a-z0-9-]+)", keyword, message)


def _as_json(value: object) -> object:
    match value:
        case Path():
            return str(value.expanduser().absolute())
        case Share():
            return value.percentage
        case SecretStr():
            return value.get_secret_value()
        case tuple():
            return list(value)
    return value


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
