"""The options of ``apoc.hashing.fingerprinting``: which parts of a value its checksum covers."""

from collections.abc import Iterable
from types import NoneType
from typing import Final, NamedTuple

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.declaration import entries_of, items_of
from cluster_core.cypher.values import Datum

__all__ = ["FingerprintScope"]

_ALGORITHMS: Final = ("md5", "sha1", "sha224", "sha256", "sha384", "sha512")


class _Keys(NamedTuple):
    allowed: set[str]
    """Empty for all keys."""
    excluded: set[str]

    def admits(self, key: str) -> bool:
        return key not in self.excluded and (not self.allowed or key in self.allowed)


def _keys(allowed: Datum, excluded: Datum) -> _Keys:
    if not {type(allowed), type(excluded)} <= {list, NoneType}:
        raise argument_error("the keys to allow or disallow must be a list of strings")
    return _Keys(set(items_of(allowed, str, NoneType)), set(items_of(excluded, str, NoneType)))


def _lists(config: dict[str, Datum], prefix: str) -> _Keys:
    keys = _keys(config.get(f"{prefix}AllowList"), config.get(f"{prefix}DisallowList"))
    if keys.allowed & keys.excluded:
        raise argument_error(f"`{prefix}AllowList` and `{prefix}DisallowList` share a key")
    return keys


class _Elements:
    """The scope within nodes or relationships. Unless eager, it is only what an option names."""

    def __init__(self, config: dict[str, Datum], kind: str, maps: _Keys, *, is_eager: bool) -> None:
        allowed = entries_of(config.get(f"{kind}AllowMap"))
        excluded = entries_of(config.get(f"{kind}DisallowMap"))
        if allowed.keys() & excluded.keys():
            raise argument_error(f"`{kind}AllowMap` and `{kind}DisallowMap` share a name")
        self._by_name = {
            name: _keys(allowed.get(name), excluded.get(name)) for name in allowed | excluded
        }
        self._common = _lists(config, f"all{kind.title()}s")
        self._common.excluded.update(maps.excluded)
        self._is_eager = is_eager

    def covers(self, name: str) -> bool:
        """Return True if a label or type counts."""
        return self._is_eager or name in self._by_name

    def selected(self, names: Iterable[str], properties: dict[str, Datum]) -> dict[str, Datum]:
        """Return the properties that count in an element with these labels or this type."""
        keys = self._common
        for further in filter(None, map(self._by_name.get, names)):
            keys = _Keys(keys.allowed | further.allowed, keys.excluded | further.excluded)
        if not (keys.allowed or keys.excluded):
            return properties if self._is_eager else {}
        return {key: value for key, value in properties.items() if keys.admits(key)}


class FingerprintScope:
    def __init__(self, config: dict[str, Datum]) -> None:
        self.algorithm = str(config.get("digestAlgorithm") or "md5").lower().replace("-", "")
        if self.algorithm not in _ALGORITHMS:
            raise argument_error(f"`digestAlgorithm` must be one of {', '.join(_ALGORITHMS)}")
        if (strategy := config.get("strategy")) not in (None, "LAZY", "EAGER"):
            raise argument_error("`strategy` must be 'LAZY' or 'EAGER'")
        self.map_keys = _lists(config, "map")
        self.nodes = _Elements(config, "node", self.map_keys, is_eager=strategy == "EAGER")
        self.relationships = _Elements(config, "rel", self.map_keys, is_eager=strategy == "EAGER")
