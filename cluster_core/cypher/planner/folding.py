"""Constant folding: answers the questions of the rules (``logical/assumptions.py``) for one run."""

from collections.abc import Mapping

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.logical.assumptions import UNKNOWN, Answer, Question, answer_of
from cluster_core.cypher.parser.expressions import Expression, Parameter
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.closures import whole_closure
from cluster_core.cypher.values import NotLoaded
from cluster_core.errors import TooLarge

__all__ = ["Folder"]


class Folder:
    def __init__(self, questions: Mapping[Question, Expression]) -> None:
        self._questions = [
            (question, whole_closure(expression), _parameters_in(expression))
            for question, expression in questions.items()
        ]

    def answers(self, run: ExecutionContext) -> dict[Question, Answer]:
        """An error is left to the statement, which raises it if a row gets that far."""
        found: dict[Question, Answer] = {}
        for question, closure, parameters in self._questions:
            try:
                is_given = run.parameters.keys() >= parameters  # EXPLAIN needs none
                found[question] = answer_of(question, closure([], run)) if is_given else UNKNOWN
            except CypherError, TooLarge, NotLoaded:
                found[question] = UNKNOWN
        return found


def _parameters_in(expression: Expression) -> set[str]:
    return {part.name for part in expression.walk() if isinstance(part, Parameter)}
