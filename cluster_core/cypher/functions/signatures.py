"""What is known of a function before it is called, and the checks that follow from it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Protocol

from cluster_core.common.ports import Random
from cluster_core.common.types import Digest
from cluster_core.cypher.errors import CypherError, type_error
from cluster_core.cypher.values import KINDS, Datum, Element, Kind, kind_of

__all__ = ["Accumulator", "Aggregate", "Function", "FunctionContext", "Signature"]


@dataclass(frozen=True, slots=True)
class FunctionContext:
    """What a function may know beside its arguments. It comes from the ports, so that a simulation
    replays."""

    now_ms: int
    """Since the Unix epoch; one for the whole statement."""
    random: Random
    digest_of: Callable[[Element], Digest]
    """Only the store can tell that of a new one."""
    integer_ids: bool = False
    """``id()`` returns an integer instead of the CID. Plans are shared by both modes."""


@dataclass(frozen=True)
class Signature:
    name: str
    """As it is written; looked up in lower case."""
    takes: tuple[Kind, ...]
    gives: Kind
    optional: int = 0
    """So many of the last arguments may be left out."""
    variadic: bool = False
    """The last argument may be repeated."""
    by_item: bool = False
    """It takes about a microsecond for each item of a list, as a comparison does."""

    def accepts_count(self, count: int) -> bool:
        least = len(self.takes) - self.optional
        return least <= count and (self.variadic or count <= len(self.takes))

    def kind_at(self, index: int) -> Kind:
        """What the argument at ``index`` may be."""
        return self.takes[min(index, len(self.takes) - 1)]

    def refusal(self, index: int, value: Datum) -> CypherError:
        sentence = f"{self.name}() takes {self.kind_at(index)}, not {kind_of(value)}"
        return type_error(sentence, "InvalidArgumentValue")


@dataclass(frozen=True, kw_only=True)
class Function(Signature):
    body: Callable[..., Datum]
    """Is given only what it takes."""
    takes_null: bool = False
    """Else it is null where any argument is."""
    needs_world: bool = False
    """Its first argument is a :class:`FunctionContext`, which ``takes`` does not count. No constant."""
    random: bool = False
    """Two calls in one statement differ."""
    reads_records: bool = False
    """It looks at labels, properties or the CID of an argument, and so may raise ``Unread``."""

    @cached_property
    def call(self) -> Callable[..., Datum]:
        """The function itself: ``call(*arguments)``, or ``call(world, *arguments)``."""
        body, takes_null, first = self.body, self.takes_null, int(self.needs_world)
        if self.variadic:
            assert takes_null
            assert self.takes == (Kind.ANY,)
            return body
        types = [{each for each, kind in KINDS.items() if kind & taken} for taken in self.takes]

        def checked(*arguments: Datum) -> Datum:
            for index, value in enumerate(arguments[first:]):
                if value is None and not takes_null:
                    return None
                if type(value) not in types[index]:
                    raise self.refusal(index, value)
            return body(*arguments)

        return checked


class Accumulator(Protocol):
    """One aggregate of one group."""

    def add(self, value: Datum, /, *others: Datum) -> None:
        """The arguments for one row. A row whose first is null is passed over."""
        ...

    def result(self) -> Datum: ...


@dataclass(frozen=True, kw_only=True)
class Aggregate(Signature):
    start: Callable[[], Accumulator]
    holds_values: bool = False
    """Its memory grows with the rows, as that of any does with ``DISTINCT``."""
