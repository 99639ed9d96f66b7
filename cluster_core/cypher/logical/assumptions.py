"""Assumptions: what the rules may take for granted about the parameters.

A rule may ask for the value of an expression that is the same for every row. The first rewrite gets
no answers, and only records its questions. Each run answers them with the runtime's evaluator
(``planner/folding.py``), and takes the variant of the statement that was rewritten with
those answers. An answer is a truth value, the names of properties or the length of a short list,
and never other data.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Final, Literal, NamedTuple, TypeAlias, cast

from cluster_core.cypher.binder.bound_tree import IdComparison
from cluster_core.cypher.binder.expressions import substituted
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Constant, Expression, Slot
from cluster_core.cypher.values import Datum

__all__ = ["ITEMS_MAX", "UNKNOWN", "Answer", "Assumptions", "Question", "Unknown", "answer_of"]

ITEMS_MAX: Final = 8
"""The length of a list of names, or of any list over which a quantifier is unrolled."""
_QUESTIONS_MAX: Final = 32
_TERMS_MAX: Final = 32
_NAME_CHARACTERS_MAX: Final = 100
_FOLDED: Final = (
    *(Constant, tree.Parameter, tree.ListOf, tree.MapOf, tree.Property, tree.Subscript),
    *(tree.Slice, tree.Unary, tree.IsTyped, tree.Connective),
)


class Unknown(Enum):
    UNKNOWN = 0


UNKNOWN: Final = Unknown.UNKNOWN
"""The answer if the expression fails, lacks a parameter or has another type."""

Answer: TypeAlias = bool | int | str | tuple[str, ...] | Unknown | None
_Subject: TypeAlias = Literal["truth", "name", "names", "length"]


class Question(NamedTuple):
    subject: _Subject
    expression: str


def answer_of(question: Question, value: Datum) -> Answer:
    if question.subject == "truth":
        return value if value is None or type(value) is bool else UNKNOWN
    if question.subject == "name":
        return cast("str", value) if _is_name(value) else UNKNOWN
    if type(value) is not list or len(value) > ITEMS_MAX:
        return UNKNOWN
    if question.subject == "length":
        return len(value)
    return tuple(value) if all(map(_is_name, value)) else UNKNOWN


def _is_name(value: Datum) -> bool:
    return type(value) is str and 0 < len(value) <= _NAME_CHARACTERS_MAX and value.isprintable()


class Assumptions:
    """The ``answers`` for one rewrite of a statement, and the questions that it leaves open."""

    def __init__(self, answers: Mapping[Question, Answer] | None = None) -> None:
        self.answers: Final = answers or {}
        self.open: Final[dict[Question, Expression]] = {}
        self._aliases: dict[int, Expression] = {}

    def define(self, slot: int, value: Expression) -> None:
        """Note a projected value, which must be the only one that ``slot`` ever holds."""
        if (fixed := self._fixed(value)) is not None:
            self._aliases[slot] = fixed

    def is_fixed(self, expression: Expression) -> bool:
        return self._fixed(expression) is not None

    def truth(self, condition: Expression) -> bool | Unknown | None:
        return cast("bool | Unknown | None", self._ask("truth", condition))

    def name(self, expression: Expression) -> str | None:
        return answer if isinstance(answer := self._ask("name", expression), str) else None

    def names(self, expression: Expression) -> tuple[str, ...] | None:
        return answer if isinstance(answer := self._ask("names", expression), tuple) else None

    def length(self, expression: Expression) -> int | None:
        return answer if isinstance(answer := self._ask("length", expression), int) else None

    def _ask(self, subject: _Subject, expression: Expression) -> Answer:
        if (fixed := self._fixed(expression)) is None:
            return UNKNOWN
        question = Question(subject, repr(fixed))
        if isinstance(fixed, Constant):
            return answer_of(question, fixed.value)
        if question not in self.answers and len(self.answers) + len(self.open) < _QUESTIONS_MAX:
            self.open[question] = fixed
        return self.answers.get(question, UNKNOWN)

    def _fixed(self, expression: Expression) -> Expression | None:
        """Return it without aliases, if it is short and has the same value for every row."""
        has_aliases = False
        for count, part in enumerate(expression.walk()):
            is_alias = isinstance(part, Slot) and part.index in self._aliases
            if count == _TERMS_MAX or not (is_alias or _is_foldable(part)):
                return None
            has_aliases |= is_alias
        if has_aliases and (whole := substituted(expression, self._aliases)) is not None:
            return self._fixed(whole)
        return expression


def _is_foldable(part: Expression) -> bool:
    """Clocks, random values and guards are not, nor a match that may need a worker."""
    match part:
        case tree.Call(name):
            function = FUNCTIONS.get(name)
            return function is not None and not (
                function.needs_context
                or function.is_metered
                or function.random
                or function.is_guard
            )
        case tree.Binary(operator):
            return operator != "=~" and not isinstance(part, IdComparison)
        case tree.Case(subject):
            return subject is None
    return isinstance(part, _FOLDED)
