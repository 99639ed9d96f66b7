"""Uniform settings: those that must be equal on all servers, which ``kotoba issues`` compares."""

from operator import attrgetter
from typing import Any, Final

from cluster_core.common.config import Subject
from kotoba_server.settings.core import CORE_SETTINGS
from kotoba_server.settings.model import NodeSettings

__all__ = ["uniform_settings"]

_SUBJECTS: Final = {
    Subject.FAILURES,
    Subject.ISOLATION,
    Subject.TIMEOUTS,
    Subject.REQUESTS,
    Subject.DATA,
    Subject.TRANSACTIONS,
    Subject.QUERIES,
    Subject.CONCURRENCY,
    Subject.API_KEYS,
}
_OTHERS: Final = {
    "backup_targets",
    "bolt_read_consistency",
    "history_retention_ms",
    "import_hosts",
    "import_mirrors",
    "import_strict_quotes",
    "keys_trusted_ms",
    "stay_open",
}


def uniform_settings(settings: NodeSettings) -> dict[str, str]:
    """Return the effective values by option. Defaults that follow a machine's memory are equal."""
    config = settings.cluster_config()
    values: dict[str, object] = {"--query-log-dir or --query-log-stdout": settings.has_query_log}
    if settings.has_query_log:
        values["--query-log-mask-literals"] = settings.query_log_mask_literals
    for name, path, _ in CORE_SETTINGS:
        spec: Any = NodeSettings.model_fields[name].json_schema_extra
        if spec["subject"] in _SUBJECTS or name in _OTHERS:
            is_derived = spec["budget_divisor"] and name not in settings.model_fields_set
            value = "the default" if is_derived else attrgetter(path)(config)
            values[f"--{name.replace('_', '-')}"] = value
    return {option: _text(value) for option, value in values.items()}


def _text(value: object) -> str:
    if isinstance(value, tuple):
        return ",".join(sorted(set(value))) or "empty"
    if isinstance(value, bool):
        return "on" if value else "off"
    return str(value)
