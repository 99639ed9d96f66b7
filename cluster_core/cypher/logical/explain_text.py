"""Formatting of expressions and patterns for ``EXPLAIN``."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from cluster_core.cypher.binder.bound_tree import Link, Nested
from cluster_core.cypher.logical.operators import Prefilter
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Expression, Labels

__all__ = ["ExplainFormatter"]

_CHARACTERS_MAX: Final = 200
_BAR: Final = {"all": "&", "any": "|"}


class ExplainFormatter:
    def __init__(self, text: str, names: Sequence[str]) -> None:
        self._text = text
        self._names = names
        self.computed: dict[int, Expression] = {}
        """Slots without a name that are shown as the expression whose value they hold."""

    def name(self, slot: int) -> str:
        if slot in self.computed:
            return self.of(self.computed[slot])
        return (self._names[slot] if slot < len(self._names) else "") or f"_{slot}"

    def named(self, slots: Iterable[int]) -> list[str]:
        return [
            self._names[slot] for slot in slots if slot < len(self._names) and self._names[slot]
        ]

    def of(self, expression: Expression) -> str:
        """Return the source text, or a reconstruction of what a pattern or a rewrite has made."""
        if expression.end > 0 and not isinstance(expression, tree.Slot):
            typed = self._text[expression.start : expression.end][:_CHARACTERS_MAX]
            return " ".join(typed.split())
        return self._reconstructed(expression)

    def _reconstructed(self, expression: Expression) -> str:  # noqa: PLR0911 (one for each kind)
        match expression:
            case tree.Slot(index):
                return self.name(index)
            case tree.Constant(value):
                return "null" if value is None else repr(value)
            case tree.Property(subject, key):
                return f"{self.of(subject)}.{key}"
            case tree.Subscript(subject, index):
                return f"{self.of(subject)}[{self.of(index)}]"
            case tree.HasLabels(subject, labels) | tree.HasDynamicLabels(subject, labels):
                return f"{self.of(subject)}:{_labels(labels) or 'any node'}"
            case tree.Binary(operator, left, right):
                return f"{self.of(left)} {operator} {self.of(right)}"
            case tree.Unary(operator, operand):
                return f"{operator} ({self.of(operand)})"
            case tree.Connective(operator, operands):
                return f"({self.all_of(operands, f' {operator} ')})"
            case Nested(kind):
                return f"{kind} {{ … }}"
            case Prefilter(condition):
                return f"prefilter({self.of(condition)})"
        return "…"

    def all_of(self, expressions: Iterable[Expression], between: str = ", ") -> str:
        parts = list(expressions)
        is_conjunction = between == " AND " and len(parts) > 1
        return between.join(
            f"({self.of(part)})" if is_conjunction and _is_bare_disjunction(part) else self.of(part)
            for part in parts
        )

    def link(self, link: Link, *, backwards: bool = False) -> str:
        """Format a link in the direction of traversal."""
        near, far = (link.right, link.left) if backwards else (link.left, link.right)
        if link.body is not None and link.length is not None:
            steps = link.body.links[:: -1 if backwards else 1]
            body = ", ".join(self.link(it, backwards=backwards) for it in steps)
            bounds = ",".join("" if it is None else str(it // len(steps)) for it in link.length)
            return f"({self.name(near)}) ({body}){{{bounds}}} ({self.name(far)})"
        inside = "".join(self.named([link.slot]))
        inside += f":{'|'.join(link.types)}" if link.types else ""
        if link.length is not None:
            inside += f"*{link.length[0]}..{'' if link.length[1] is None else link.length[1]}"
        arrow = f"-[{inside}]-"
        if link.direction != "both":
            arrow = f"{arrow}>" if (link.direction == "out") != backwards else f"<{arrow}"
        return f"({self.name(near)}){arrow}({self.name(far)})"


def _is_bare_disjunction(expression: Expression) -> bool:
    """The span of an expression includes its parentheses."""
    return (
        isinstance(expression, tree.Connective)
        and expression.operator != "AND"
        and 0 < expression.start == expression.operands[0].start < expression.end
    )


def _labels(labels: Labels | str) -> str:
    if isinstance(labels, str):
        return labels
    if isinstance(labels, tree.DynamicLabels):
        return f"${labels.operator}(…)"
    terms = [term if isinstance(term, str) else f"({_labels(term)})" for term in labels.terms]
    if labels.operator == "none":
        return f"!{terms[0]}"
    return _BAR[labels.operator].join(terms) if terms or labels.operator == "all" else "%"
