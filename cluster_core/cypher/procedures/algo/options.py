"""The configuration map of an algorithm. Option names are those of Neo4j's Graph Data Science."""

from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import Final, NamedTuple

from cluster_core.algorithms.graph import WEIGHT_MAX
from cluster_core.algorithms.scaling import SCALERS, Scaler
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.arguments import option, strings
from cluster_core.cypher.values import Datum, Kind

__all__ = ["COMMON", "FILTERS", "ORIENTATIONS", "Options", "Selection"]

COMMON: Final = ("nodeLabels", "relationshipTypes", "concurrency")
FILTERS: Final = ("sourceNodeFilter", "targetNodeFilter")
ORIENTATIONS: Final = ("NATURAL", "REVERSE", "UNDIRECTED")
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
    is_any_number: bool = False
    """A weight may be negative, and a missing one is NaN."""
    skips_negative: bool = False
    """In a named graph, a negative weight counts as 0."""


class Options:
    """Validated access to a configuration map. Names ignore case, and null is the default."""

    def __init__(
        self, config: Mapping[str, Datum] | None, *names: str, is_gds: bool = False
    ) -> None:
        self.is_gds: Final = is_gds
        """True for a ``gds.*`` procedure, where an option must mean exactly what it does in GDS."""
        spellings = {name.lower(): name for name in names}
        self.given: Final = {
            name if name in names else spellings.get(name.lower(), name): value
            for name, value in (config or {}).items()
        }
        self.used: Final[dict[str, Datum]] = {}
        """The options that have been read, with their defaults."""
        known = sorted(names)
        for name in self.given:
            if name not in known:
                shown = name[:_SHOWN_CHARACTERS]
                close = get_close_matches(shown, known, 1, 0.75)
                hint = f"did you mean `{close[0]}`?" if close else f"use {', '.join(known)}"
                raise argument_error(f"this call has no option `{shown}`: {hint}")
        if "concurrency" in known:
            self.count("concurrency", 1)

    def value(self, name: str, kind: Kind, default: Datum = None) -> Datum:
        value = self.used[name] = option(self.given, name, kind, default)
        return value

    def required(self, name: str, kind: Kind) -> Datum:
        if (value := self.value(name, kind)) in (None, ""):
            raise argument_error(f"this call needs the option `{name}`")
        return value

    def flag(self, name: str, default: bool = False) -> bool:
        return bool(self.value(name, Kind.BOOLEAN, default))

    def count(self, name: str, default: int | None, least: int = 1) -> Datum:
        """Return an integer that is at least ``least``, or ``default``."""
        value = self.value(name, Kind.INTEGER, default)
        if value is not None and value < least:
            raise argument_error(f"the option `{name}` must be at least {least}, not {value}")
        return value

    def number(
        self, name: str, default: float | None, below: float = WEIGHT_MAX, least: float = 0
    ) -> Datum:
        """Return a float within the bounds, or ``default``."""
        value = self.value(name, Kind.NUMBER, default)
        if value is not None and not least <= value < below:
            bounds = f"at least {least:g} and less than {below:g}"
            raise argument_error(f"the option `{name}` must be {bounds}, not {value}")
        return value if value is None else float(value)

    def fraction(self, name: str, default: float) -> float:
        if not 0 <= (value := self.value(name, Kind.NUMBER, default)) <= 1:
            raise argument_error(f"the option `{name}` must be from 0 to 1, not {value}")
        return float(value)

    def choice(self, name: str, choices: Sequence[str]) -> str:
        """Return one of the upper-case ``choices``. The first is the default."""
        value: str = self.value(name, Kind.STRING, choices[0]).upper()
        if value not in choices:
            raise argument_error(f"the option `{name}` takes {', '.join(choices)}")
        return value

    def scaler(self) -> Scaler:
        """Read ``scaler``: a name, or a map with ``type`` and, for Log, ``offset``."""
        given = self.value("scaler", Kind.STRING | Kind.MAP, "NONE")
        settings = Options({"type": given} if type(given) is str else given, "type", "offset")
        if (name := settings.required("type", Kind.STRING).upper()) not in SCALERS:
            raise argument_error(f"the option `scaler` takes {', '.join(SCALERS)}")
        if (offset := settings.value("offset", Kind.NUMBER, 0.0)) and name != "LOG":
            raise argument_error("only the scaler Log takes an `offset`")
        return Scaler(name, float(offset))

    def filters(self) -> dict[str, Datum]:
        """Return the filters in effect: each is a label, or nodes. An empty list is no filter."""
        kinds = Kind.STRING | Kind.NODE | Kind.INTEGER | Kind.LIST
        given = {name: self.value(name, kinds, []) for name in FILTERS}
        return {name: value for name, value in given.items() if value != []}

    def selection(self) -> Selection:
        weight = self.value("relationshipWeightProperty", Kind.STRING)
        for name in ("defaultWeight", "threshold"):
            if weight is None and self.given.get(name) is not None:
                raise argument_error(f"the option `{name}` needs `relationshipWeightProperty`")
        labels, types = self.names("nodeLabels"), self.names("relationshipTypes")
        default = self.number("defaultWeight", None) if "defaultWeight" in self.given else None
        return Selection(labels, types, weight, default)

    def names(self, name: str) -> tuple[str, ...] | None:
        """Return sorted labels or types, or None for all."""
        value = self.value(name, Kind.LIST | Kind.STRING, ["*"])
        names = [value] if type(value) is str else strings(value, name)
        if len(names) > _NAMES_MAX:
            raise argument_error(f"the option `{name}` takes at most {_NAMES_MAX:,} names")
        return None if "*" in names else tuple(sorted(set(names)))
