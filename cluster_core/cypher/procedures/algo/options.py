"""The configuration map of an algorithm. Option names are those of Neo4j's Graph Data Science."""

from __future__ import annotations

from collections.abc import Mapping
from difflib import get_close_matches
from typing import Final, NamedTuple

from cluster_core.algorithms.graph import WEIGHT_MAX
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.arguments import option, strings
from cluster_core.cypher.values import Datum, Kind

__all__ = ["WEIGHTS", "Options", "Selection"]

WEIGHTS: Final = ("relationshipWeightProperty", "defaultWeight")
_COMMON: Final = ("nodeLabels", "relationshipTypes", "concurrency")
_ORIENTATIONS: Final = ("NATURAL", "REVERSE", "UNDIRECTED")
_NAMES_MAX: Final = 1_000
_SHOWN_CHARACTERS: Final = 60


class Selection(NamedTuple):
    """The nodes with any of ``labels``, and the relationships of ``types`` between them."""

    labels: tuple[str, ...] | None
    """None selects all."""
    types: tuple[str, ...] | None
    weight: str | None
    default_weight: float | None
    with_relationships: bool = False
    """Keep the id and type of each relationship, for paths."""


class Options:
    """Validated access to a configuration map. A null value stands for the default."""

    def __init__(self, config: Mapping[str, Datum] | None, *names: str) -> None:
        self.given: Final = config or {}
        known = sorted((*_COMMON, *names))
        for name in self.given:
            if name not in known:
                shown = name[:_SHOWN_CHARACTERS]
                close = get_close_matches(shown, known, 1, 0.75)
                hint = f"did you mean `{close[0]}`?" if close else f"use {', '.join(known)}"
                raise argument_error(f"this algorithm has no option `{shown}`: {hint}")
        self.count("concurrency", 1)

    def flag(self, name: str) -> bool:
        return bool(option(self.given, name, Kind.BOOLEAN, False))

    def count(self, name: str, default: int | None) -> Datum:
        """Return a positive integer, or ``default``."""
        value = option(self.given, name, Kind.INTEGER, default)
        if value is not None and value < 1:
            raise argument_error(f"the option `{name}` must be at least 1, not {value}")
        return value

    def number(self, name: str, default: float | None, below: float = WEIGHT_MAX) -> Datum:
        """Return a float that is not negative, or ``default``."""
        value = option(self.given, name, Kind.INTEGER | Kind.FLOAT, default)
        if value is not None and not 0 <= value < below:
            bounds = f"at least 0 and less than {below:g}"
            raise argument_error(f"the option `{name}` must be {bounds}, not {value}")
        return value if value is None else float(value)

    def orientation(self) -> str:
        value: str = option(self.given, "orientation", Kind.STRING, "NATURAL").upper()
        if value not in _ORIENTATIONS:
            raise argument_error(f"the option `orientation` takes {', '.join(_ORIENTATIONS)}")
        return value

    def selection(self) -> Selection:
        weight = option(self.given, "relationshipWeightProperty", Kind.STRING, None)
        for name in ("defaultWeight", "threshold"):
            if weight is None and self.given.get(name) is not None:
                raise argument_error(f"the option `{name}` needs `relationshipWeightProperty`")
        labels, types = self._names("nodeLabels"), self._names("relationshipTypes")
        return Selection(labels, types, weight, self.number("defaultWeight", None))

    def _names(self, name: str) -> tuple[str, ...] | None:
        value = option(self.given, name, Kind.LIST | Kind.STRING, "*")
        names = [value] if type(value) is str else strings(value, name)
        if len(names) > _NAMES_MAX:
            raise argument_error(f"the option `{name}` takes at most {_NAMES_MAX:,} names")
        return None if "*" in names else tuple(sorted(set(names)))
