"""Function signatures, argument checking, and the interfaces of functions and aggregates."""

import inspect
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import chain, cycle
from json import dumps
from types import NoneType
from typing import Final, Protocol

from cluster_core.common.ports import Random
from cluster_core.common.reports.activity import DATABASE
from cluster_core.common.types import Digest
from cluster_core.cypher.errors import CypherError, type_error
from cluster_core.cypher.regex.matcher import Matcher
from cluster_core.cypher.semantics.coercion import coerced
from cluster_core.cypher.semantics.comparison import Members
from cluster_core.cypher.values import KINDS, Datum, Element, Kind, kind_of
from cluster_core.graph.model.value_gate import OPEN_GATE, ValueGate

__all__ = [
    "TEMPORAL_WORK",
    "Accumulator",
    "Aggregate",
    "Function",
    "FunctionContext",
    "Meter",
    "Signature",
    "defaults_of",
    "literals",
]

TEMPORAL_WORK: Final = 30
"""The microseconds that making a temporal value may take."""


@dataclass(frozen=True, slots=True)
class FunctionContext:
    """The inputs of a function other than its arguments.

    Time and randomness come from the ports, so that simulation runs are reproducible.
    """

    now_ms: int
    """Milliseconds since the Unix epoch, constant during the statement."""
    random: Random
    digest_of: Callable[[Element], Digest]
    """Returns an element's CID digest. Only the store can compute that of a new element."""
    integer_ids: bool = False
    """``id()`` returns an integer instead of the CID. Plans are shared by both modes."""
    database: str = DATABASE
    key_reads: set[Callable[[str], bool]] = field(default_factory=set)
    """Each tests for a read of a property by a caller, or by an inner statement that has run."""
    value_gate: ValueGate = OPEN_GATE
    """Only the coordinator of a statement sets it, and so guards the servers that it asks."""


class Meter(Protocol):
    """The work accounting of a statement, for a function whose cost exceeds its input's size."""

    patterns: dict[object, str]
    """The regular expression that each user of one has compiled last."""
    matcher: Matcher

    def charge(self, work: int) -> None:
        """Count microseconds of work that is about to be done. Raises TooLarge."""
        ...

    def members_of(self, items: list[Datum], asker: object) -> Members | None:
        """Return ``items`` as a set, if that pays because the calls of ``asker`` repeat them."""
        ...

    async def resumed[T](self, compute: Callable[[], T]) -> T:
        """Return the result of ``compute``, which is called again after each slow match."""
        ...


@dataclass(frozen=True)
class Signature:
    name: str
    """The display name. Lookup uses its lower-case form."""
    takes: tuple[Kind, ...]
    gives: Kind
    optional: int = 0
    """The number of trailing arguments that may be omitted."""
    variadic: bool = False
    """The last argument may be repeated."""
    by_item: bool = False
    """The function costs about a microsecond per list item, like a comparison."""
    description: str = ""
    argument_names: tuple[str, ...] = ()
    """Without them, the only argument is called ``input``."""
    default_texts: tuple[str, ...] = ()
    """The defaults of the ``optional`` arguments. Without them, each arity is an overload."""

    @property
    def arguments(self) -> dict[str, Kind]:
        return dict(
            zip(self.argument_names or ("input",) * len(self.takes), self.takes, strict=True)
        )

    def accepts_count(self, count: int) -> bool:
        least = len(self.takes) - self.optional
        return least <= count and (self.variadic or count <= len(self.takes))

    def kind_at(self, index: int) -> Kind:
        """Return the types accepted for the argument at ``index``."""
        return self.takes[min(index, len(self.takes) - 1)]

    def refusal(self, index: int, value: Datum) -> CypherError:
        message = f"{self.name}() takes {self.kind_at(index)}, not {kind_of(value)}"
        return type_error(message, "InvalidArgumentValue")


def defaults_of(body: Callable[..., object], count: int) -> list[Datum]:
    """Return the defaults of the last ``count`` parameters of ``body``. Unknown ones are null."""
    parameters = inspect.signature(body).parameters.values() if count else ()
    positional = [it for it in parameters if it.kind <= it.POSITIONAL_OR_KEYWORD]
    defaults = [None] * count + [it.default for it in positional if it.default is not it.empty]
    return defaults[len(defaults) - count :]


def literals(values: Iterable[Datum]) -> tuple[str, ...]:
    return tuple(dumps(value, default=str) for value in values)


@dataclass(frozen=True, kw_only=True)
class Function(Signature):
    body: Callable[..., Datum]
    """The implementation. It receives only the accepted types. An INTEGER or FLOAT is converted.

    The caller checks the size of a list or map that it returns. The body checks that of a string,
    and calls ``require_room`` before it builds anything much larger than its arguments.
    """
    takes_null: bool = False
    """If False, the result is null when any argument is null."""
    needs_context: bool = False
    """The body takes a :class:`FunctionContext` before ``takes``, so its result is not constant."""
    is_metered: bool = False
    """The body takes a :class:`Meter` before ``takes``. It cannot also need the context."""
    is_constant_time: bool = False
    """It takes constant time and builds no large value, so arguments need not be weighed."""
    random: bool = False
    """Two calls in one statement can return different values."""
    is_guard: bool = False
    """It is called for the error that it may raise, so a plan must not avoid the call."""
    reads_records: bool = False
    """The body reads an argument's labels, properties or CID, and so may raise ``NotLoaded``."""

    @cached_property
    def work(self) -> int:
        """About the microseconds of a call with small arguments."""
        return TEMPORAL_WORK if self.gives in Kind.TEMPORAL else 1

    @cached_property
    def _types(self) -> list[set[type]]:
        """For each argument, the types that the body takes."""
        unwanted = set() if self.takes_null else {NoneType}
        return [
            {it for it, kind in KINDS.items() if kind & taken} - unwanted for taken in self.takes
        ]

    def call_for(self, types: Sequence[set[type]]) -> Callable[..., Datum]:
        """Like :attr:`call`, given the types of each argument. It omits needless checks."""
        taken = chain(self._types, cycle(self._types[-1:]))
        return self.body if all(map(set.issubset, types, taken)) else self.call

    @cached_property
    def call(self) -> Callable[..., Datum]:
        """The body with argument checks: ``call(*arguments)`` or ``call(context, *arguments)``."""
        body, takes_null, first = self.body, self.takes_null, self.needs_context + self.is_metered
        if self.variadic and takes_null and self.takes == (Kind.ANY,):
            return body
        types, last = self._types, len(self.takes) - 1

        def checked(*arguments: Datum) -> Datum:
            for index, value in enumerate(arguments[first:]):
                if type(value) not in types[index if index < last else last]:  # noqa: FURB136 (min is slower)
                    if value is None:
                        return None
                    wanted = self.kind_at(index)
                    number = coerced(value, wanted) if wanted in Kind.NUMBER else value
                    if number is value:
                        raise self.refusal(index, value)
                    arguments = (
                        *arguments[: first + index],
                        number,
                        *arguments[first + index + 1 :],
                    )
            return body(*arguments)

        return checked


class Accumulator(Protocol):
    """The state of one aggregate for one group."""

    __slots__ = ()

    def add(self, value: Datum, /, *others: Datum) -> None:
        """Add the arguments of one row. The row is ignored if ``value`` is null."""
        ...

    def add_all(self, values: list[Datum], /, *others: Datum) -> None:
        """Add rows whose values have one type, and are not null, lists or maps."""
        for value in values:
            self.add(value, *others)

    def result(self) -> Datum: ...

    @property
    def result_work(self) -> int:
        """About the microseconds that it takes to compute the result and to free the state."""
        return 1


@dataclass(frozen=True, kw_only=True)
class Aggregate(Signature):
    start: Callable[[], Accumulator]
    holds_values: bool = False
    """Its memory grows with the number of rows, as for any aggregate with ``DISTINCT``."""
    selects_values: bool = False
    """Its accumulator is a ``Selection``, which reports its own memory."""
