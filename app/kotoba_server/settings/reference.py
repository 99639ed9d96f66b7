"""Generator of the settings reference, ``docs/configuration.md``."""

from __future__ import annotations

from dataclasses import fields
from itertools import chain
from typing import Any

from cluster_core.compat.aliases import SETTINGS
from kotoba_server.client_settings import PREFIX, VARIABLES_ONLY, ClientSettings, option_of
from kotoba_server.settings.model import NodeSettings

__all__ = ["configuration_markdown", "described_settings"]


def described_settings() -> dict[str, list[tuple[str, Any, str]]]:
    """Return the name, default and description of each setting, by the title of its program."""
    server = [
        (name, field.default, field.description or "")
        for name, field in NodeSettings.model_fields.items()
    ]
    client = [
        (one.name, one.default, one.metadata["description"]) for one in fields(ClientSettings)
    ]
    return {"A server: `kotoba-cluster`": server, "The client: `kotoba`": client}


def configuration_markdown() -> str:
    """Return the text of ``docs/configuration.md``."""
    lines = [
        "# Configuration",
        "",
        "Every setting is a command-line option and an environment variable. The option wins, and",
        "an empty variable counts as unset. This page is generated:",
        "`python -m kotoba_server.settings > docs/configuration.md`.",
    ]
    tables = described_settings()
    defaults = {name: default for name, default, _ in chain(*tables.values())}
    tables["Old names"] = [
        (old, defaults[new], f"Old name of `{option_of(new)}`.") for old, new in SETTINGS.items()
    ]
    for title, settings in tables.items():
        lines += ["", f"## {title}", ""]
        lines += ["| option | variable | default | |", "| --- | --- | --- | --- |"]
        lines += [_row(*setting) for setting in settings]
    return "\n".join(lines) + "\n"


def _row(name: str, default: object, description: str) -> str:
    option = "none" if name in VARIABLES_ONLY else f"`{option_of(name)}`"
    return f"| {option} | `{PREFIX}{name.upper()}` | {_cell(default)} | {description} |"


def _cell(default: object) -> str:
    if default is None or default == ():
        return ""
    return f"`{str(default).lower() if isinstance(default, bool) else default}`"
