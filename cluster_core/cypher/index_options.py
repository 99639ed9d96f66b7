"""The ``OPTIONS`` of ``CREATE INDEX`` and ``CREATE CONSTRAINT``.

They tune Neo4j's index implementations. Here they are validated and have no effect.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.values import Datum

__all__ = ["PROVIDERS", "check_options"]

PROVIDERS: Final = {
    "range": ("range-1.0",),
    "unique": ("range-1.0",),
    "key": ("range-1.0",),
    "text": ("text-2.0", "text-1.0"),
    "point": ("point-1.0",),
    "lookup": ("token-lookup-1.0",),
}
"""Neo4j's index providers for each kind that has an index. The first is the default."""

_POINT_DIMENSIONS: Final = {
    f"spatial.{system}{suffix}.{end}": dimensions
    for system in ("cartesian", "wgs-84")
    for suffix, dimensions in (("", 2), ("-3d", 3))
    for end in ("min", "max")
}


def check_options(kind: str, options: Datum) -> None:
    """Raise a CypherError unless an index or constraint of ``kind`` takes ``options``."""
    providers = PROVIDERS.get(kind, ())
    given = _entries("OPTIONS", options, ("indexProvider", "indexConfig") if providers else ())
    if "indexprovider" in given and given["indexprovider"] not in providers:
        raise argument_error(f"indexProvider must be {' or '.join(map(repr, providers))} here")
    settings = _POINT_DIMENSIONS if kind == "point" else {}
    for name, corner in _entries("indexConfig", given.get("indexconfig", {}), settings).items():
        types = list(map(type, corner)) if isinstance(corner, list) else []
        if len(types) != settings[name] or not {int, float}.issuperset(types):
            raise argument_error(f"`{name}` must be a list of {settings[name]} numbers")


def _entries(what: str, value: Datum, known: Collection[str]) -> dict[str, Datum]:
    """Return a map's entries under lower-case keys, which must be among ``known``."""
    if not isinstance(value, Mapping):
        raise argument_error(f"{what} must be a map")
    for key in value:
        if key.lower() not in map(str.lower, known):
            takes = f"only {', '.join(known)}" if known else "no entries"
            raise argument_error(f"{what} takes {takes} here, but has `{key[:100]}`")
    return {key.lower(): item for key, item in value.items()}
