"""Validation of a full-text index's ``indexConfig``."""

from collections.abc import Mapping
from typing import Final

from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.values import Value
from cluster_core.search.text.analyzers import analyzer_named

__all__ = ["ANALYZER", "text_config"]

ANALYZER: Final = "fulltext.analyzer"
_EVENTUALLY_CONSISTENT: Final = "fulltext.eventually_consistent"


def text_config(index_config: Mapping[str, Value]) -> dict[str, Value]:
    """Validate the settings and add the defaults. Setting names are case-insensitive.

    ``fulltext.eventually_consistent`` is only recorded: every search sees every acknowledged write.
    """
    config: dict[str, Value] = {ANALYZER: "standard-no-stop-words", _EVENTUALLY_CONSISTENT: False}
    for name, value in index_config.items():
        if name.lower() not in config:
            raise InvalidRequest(
                f"A full-text index has no setting `{name}`. "
                f"Its settings are `{ANALYZER}` and `{_EVENTUALLY_CONSISTENT}`."
            )
        config[name.lower()] = value
    analyzer_named(config[ANALYZER])
    if not isinstance(config[_EVENTUALLY_CONSISTENT], bool):
        raise InvalidRequest(f"`{_EVENTUALLY_CONSISTENT}` must be true or false.")
    return config
