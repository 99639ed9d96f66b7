"""The server's settings as Cypher shows them: ``SHOW SETTINGS`` and ``dbms.checkConfigValue``."""

from functools import partial
from pathlib import Path
from typing import Final, Literal, get_args, get_origin

from pydantic import SecretStr, ValidationError
from pydantic.fields import FieldInfo

from cluster_core.common.reports.deployment import Setting
from kotoba_server.settings.core import description_of
from kotoba_server.settings.model import NodeSettings

__all__ = ["listed_settings"]

_NOUNS: Final = {bool: "true or false", int: "an integer", float: "a number", Path: "a path"}
_BOUNDS: Final = {"ge": "at least", "gt": "above", "le": "at most"}


def listed_settings(settings: NodeSettings) -> list[Setting]:
    """Return all settings but the secrets."""
    return [
        Setting(
            name,
            _text(settings.value_of(name)),
            _text(field.default),
            description_of(field),
            name in settings.model_fields_set,
            _valid_values(field),
            partial(_problem_of, settings, name),
        )
        for name, field in NodeSettings.model_fields.items()
        if SecretStr not in _types_of(field)
    ]


def _types_of(field: FieldInfo) -> tuple[object, ...]:
    return field.annotation, *get_args(field.annotation)


def _text(value: object) -> str | None:
    if isinstance(value, tuple):
        return ",".join(map(str, value))
    return None if value is None else str(value).lower() if type(value) is bool else str(value)


def _valid_values(field: FieldInfo) -> str:
    if get_origin(field.annotation) is Literal:
        return " or ".join(get_args(field.annotation))
    if get_origin(field.annotation) is tuple:
        return "a comma-separated list"
    noun = next((noun for kind, noun in _NOUNS.items() if kind in _types_of(field)), "a string")
    bounds = (
        f"{words} {getattr(rule, name)}"
        for rule in field.metadata
        for name, words in _BOUNDS.items()
        if hasattr(rule, name)
    )
    return ", ".join((noun, *bounds))


def _problem_of(settings: NodeSettings, name: str, value: str) -> str | None:
    """A path is not checked, so that a statement cannot make the server open a file it names."""
    if Path in _types_of(NodeSettings.model_fields[name]):
        return None
    try:
        NodeSettings(**{**settings.given(), name: value})
    except ValidationError as error:
        return error.errors()[0]["msg"].removeprefix("Value error, ")
    return None
