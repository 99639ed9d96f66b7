"""Loading of settings from the command line and the environment, and their export to a child."""

import os
from collections.abc import Mapping
from typing import Any

from pydantic import SecretStr, ValidationError
from pydantic_settings import BaseSettings

from kotoba_server.client_settings import PREFIX, SettingError, option_of, variable_of
from kotoba_server.settings.model import NodeSettings

__all__ = ["child_environment", "load_settings", "variables_of"]


def load_settings[S: BaseSettings](cls: type[S], given: Mapping[str, Any]) -> S:
    """Load each setting from ``given`` unless it is None, else from the environment or its default.

    Raises :class:`SettingError` for the first invalid setting.
    """
    try:
        return cls(**{name: value for name, value in given.items() if value is not None})
    except ValidationError as error:
        raise SettingError(_explain(error, given)) from None


def child_environment() -> dict[str, str]:
    """Return this process's environment without its ``KOTOBA_*`` settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith(PREFIX)}


def variables_of(settings: NodeSettings, *, but: str) -> dict[str, str]:
    """Return the variables that give a child these settings, except the one named ``but``."""
    given = settings.given().items()
    return {PREFIX + name.upper(): _as_variable(value) for name, value in given if name != but}


def _as_variable(value: object) -> str:
    if isinstance(value, SecretStr):
        return value.get_secret_value()
    return ",".join(value) if isinstance(value, tuple) else str(value)


def _explain(error: ValidationError, given: Mapping[str, Any]) -> str:
    first = error.errors(include_url=False)[0]
    why = first["msg"].removeprefix("Value error, ")
    if not first["loc"]:
        return why
    name = str(first["loc"][0])
    where = option_of(name) if given.get(name) is not None else variable_of(name)
    return f"{where}: {why[:1].lower()}{why[1:]}"
