"""Server settings: command-line options and environment variables.

The option ``--data-dir`` is the setting ``data_dir`` and the variable ``KOTOBA_DATA_DIR``; the
command line wins. :mod:`kotoba_server.client_settings` has the settings of the client.

- ``core.py``: settings that are derived from fields of ``ClusterConfig``.
- ``model.py``: settings of the process itself, and ``NodeSettings``, which has both kinds.
- ``memory.py``: the memory that the process may use, for defaults that depend on it.
- ``values.py``: parsers and validators of single values.
- ``loading.py``: loading from the command line and environment, and passing settings to a child.
- ``unknown.py``: warnings about variables that are not settings.
- ``listing.py``: the settings as ``SHOW SETTINGS`` lists them.
- ``reference.py``: the generator of ``docs/configuration.md``.
"""

from kotoba_server.client_settings import VARIABLES_ONLY, ClientSettings, SettingError, option_of
from kotoba_server.settings.core import description_of, subject_of
from kotoba_server.settings.loading import child_environment, load_settings, variables_of
from kotoba_server.settings.model import NodeSettings
from kotoba_server.settings.reference import configuration_markdown, described_settings
from kotoba_server.settings.unknown import unknown_variable_warnings
from kotoba_server.settings.values import parse_address

__all__ = [
    "VARIABLES_ONLY",
    "ClientSettings",
    "NodeSettings",
    "SettingError",
    "child_environment",
    "configuration_markdown",
    "described_settings",
    "description_of",
    "load_settings",
    "option_of",
    "parse_address",
    "subject_of",
    "unknown_variable_warnings",
    "variables_of",
]
