"""The ``OPTIONS`` of ``CREATE INDEX`` and ``CREATE CONSTRAINT``.

They configure a vector or full-text index. For other kinds they are validated and have no effect.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.values import Datum
from cluster_core.errors import InvalidRequest
from cluster_core.graph.indexes.definitions import SearchSchema
from cluster_core.graph.indexes.kinds import kind_named
from cluster_core.search.kinds import normalized_config

__all__ = ["check_options", "search_schema"]

_POINT_DIMENSIONS: Final = {
    f"spatial.{system}{suffix}.{end}": dimensions
    for system in ("cartesian", "wgs-84")
    for suffix, dimensions in (("", 2), ("-3d", 3))
    for end in ("min", "max")
}


def check_options(kind: str, options: Datum) -> None:
    """Raise a CypherError unless an index or constraint of ``kind`` takes ``options``."""
    given = _options(kind, options)
    settings = _POINT_DIMENSIONS if kind == "point" else {}
    for name, corner in _entries("indexConfig", given.get("indexconfig", {}), settings).items():
        types = list(map(type, corner)) if isinstance(corner, list) else []
        if len(types) != settings[name] or not {int, float}.issuperset(types):
            raise argument_error(f"`{name}` must be a list of {settings[name]} numbers")


def search_schema(kind: str, labels: Sequence[str], options: Datum) -> SearchSchema:
    """Return the schema of a vector or full-text index. Raises a CypherError for bad options."""
    given = _options(kind, options)
    if not isinstance(config := given.get("indexconfig", {}), Mapping):
        raise argument_error("indexConfig must be a map")
    try:
        settings: dict[str, Any] = normalized_config(kind, config)
    except InvalidRequest as error:
        raise argument_error(error.detail) from None
    provider = given.get("indexprovider", kind_named(kind).providers[0])
    return SearchSchema(tuple(labels), provider, tuple(sorted(settings.items())))


def _options(kind: str, options: Datum) -> dict[str, Datum]:
    providers = kind_named(kind).providers
    given = _entries("OPTIONS", options, ("indexProvider", "indexConfig") if providers else ())
    if "indexprovider" in given and given["indexprovider"] not in providers:
        raise argument_error(f"indexProvider must be {' or '.join(map(repr, providers))} here")
    return given


def _entries(what: str, value: Datum, known: Collection[str]) -> dict[str, Datum]:
    """Return a map's entries under lower-case keys, which must be among ``known``."""
    if not isinstance(value, Mapping):
        raise argument_error(f"{what} must be a map")
    for key in value:
        if key.lower() not in map(str.lower, known):
            takes = f"only {', '.join(known)}" if known else "no entries"
            raise argument_error(f"{what} takes {takes} here, but has `{key[:100]}`")
    return {key.lower(): item for key, item in value.items()}
