"""Formatting of expressions and patterns for ``EXPLAIN``.

An expression is shown as the statement spells it. One that a pattern or a rewrite has made is
printed as Cypher that parses to the same tree. An ellipsis marks what is left out: the end of a
long text, or the body of a generated subquery.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cluster_core.common.cypher_names import backticked, backticked_if_needed
from cluster_core.cypher.binder.bound_tree import Link, Nested
from cluster_core.cypher.logical.operators import Frozen, Labelled, Prefilter, Unchanged
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expression_parser import precedence
from cluster_core.cypher.parser.expressions import Expression, Labels
from cluster_core.cypher.semantics.arithmetic import text_of

__all__ = ["ExplainFormatter"]

_CHARACTERS_MAX: Final = 200
_BAR: Final = {"all": "&", "any": "|"}
_ATOM: Final = precedence(tree.Constant(None))
_COMPARISON: Final = precedence(tree.Binary("=", tree.Slot(0), tree.Slot(0)))
_ESCAPES: Final = str.maketrans({"\\": r"\\", "'": r"\'", "\n": r"\n", "\r": r"\r", "\t": r"\t"})
_QUOTED_OR_SPACE: Final = re.compile(
    r"""('(?:[^'\\]|\\.)*'?|"(?:[^"\\]|\\.)*"?|`[^`]*`?)|(?:\s|//[^\n]*|/\*.*?\*/)+""", re.DOTALL
)


class ExplainFormatter:
    def __init__(self, text: str, names: Sequence[str]) -> None:
        self._text = text
        self._names = names
        self.computed: dict[int, Expression] = {}
        """Slots without a name that are shown as the expression whose value they hold."""

    def name(self, slot: int) -> str:
        if slot in self.computed:
            return self.of(self.computed[slot])
        name = (self._names[slot] if slot < len(self._names) else "") or f"_{slot}"
        # A column without an alias is named by the text of its expression, which needs no quotes.
        is_quoted = not name.isidentifier() and backticked(name) in self._text
        return backticked(name) if is_quoted else name

    def named(self, slots: Iterable[int]) -> list[str]:
        return [
            self._names[slot] for slot in slots if slot < len(self._names) and self._names[slot]
        ]

    def of(self, expression: Expression) -> str:
        """Return the source text, or a reconstruction of what a pattern or a rewrite has made."""
        is_selector = self._text.startswith(".", expression.start)  # as in n {.name}
        if (
            not expression.end
            or isinstance(expression, tree.Slot)
            or (is_selector and expression.PARTS)
        ):
            return self._reconstructed(expression)
        end = min(expression.end, expression.start + _CHARACTERS_MAX)
        source = self._text[expression.start : end]
        on_one_line = _QUOTED_OR_SPACE.sub(lambda match: match[1] or " ", source)
        return on_one_line.replace("\n", r"\n") + "…" * (end < expression.end)

    def all_of(self, expressions: Iterable[Expression], between: str = ", ") -> str:
        parts = list(expressions)
        if between == ", " or len(parts) == 1:
            return between.join(map(self.of, parts))
        level = precedence(tree.Connective(between.strip(), parts))
        return between.join(self._operand(part, level) for part in parts)

    def _operand(self, operand: Expression, level: int = _ATOM) -> str:
        """Format an operand, in parentheses if it binds less tightly than ``level``."""
        if isinstance(operand, tree.Slot):
            operand = self.computed.get(operand.index, operand)
        if precedence(operand) >= level:
            return self.of(operand)
        text = self._reconstructed(operand)  # its source text may have parentheses already
        return text if isinstance(operand, tree.Connective) else f"({text})"

    def _reconstructed(self, expression: Expression) -> str:
        return (
            self._operation(expression)
            or self._lookup(expression)
            or self._loop(expression)
            or self._atom(expression)
        )

    def _operation(self, expression: Expression) -> str | None:
        level = precedence(expression)
        match expression:
            case tree.Binary(operator, left, right):
                first = self._operand(left, level + (level == _COMPARISON))  # a < b < c is a chain
                return f"{first} {operator} {self._operand(right, level + 1)}"
            case tree.Connective(operator, operands):
                return f"({self.all_of(operands, f' {operator} ')})"
            case tree.Unary("NOT" | "-" | "+" as operator, operand):
                return f"{operator}{' ' * (operator == 'NOT')}{self._operand(operand)}"
            case tree.Unary("PATH" | "MAP" as constructor, items):
                return f"{constructor} {self.of(items)}"
            case tree.Unary("SCALAR", operand):
                return self.of(operand)
            case tree.Unary(operator, operand):
                return f"{self._operand(operand)} {operator}"
            case tree.IsTyped(operand, spec):
                return f"{self._operand(operand)} IS :: {spec}"
            case tree.IsNormalized(operand, form):
                return f"{self._operand(operand)} IS {form} NORMALIZED"
        return None

    def _lookup(self, expression: Expression) -> str | None:
        match expression:
            case tree.Property(subject, key):
                return f"{self._operand(subject)}.{backticked_if_needed(key)}"
            case tree.Subscript(subject, index):
                return f"{self._operand(subject)}[{self.of(index)}]"
            case tree.Slice(subject, low, high):
                return f"{self._operand(subject)}[{self._after('', low)}..{self._after('', high)}]"
            case tree.HasLabels(subject, labels) | tree.HasDynamicLabels(subject, labels):
                _, *values = expression.parts()
                text = _labels(labels, map(self.of, values))
                return self._operand(subject) + (f":{text}" if text else " IS NOT NULL")
            case tree.MapProjection(subject, everything, keys, values):
                entries = [".*"] * everything + self._entries(keys, values)
                return f"{self.of(subject)} {{{', '.join(entries)}}}"
        return None

    def _loop(self, expression: Expression) -> str | None:
        match expression:
            case tree.Comprehension(variable, source, condition, result):
                rest = self._after(" WHERE ", condition) + self._after(" | ", result)
                return f"[{self.of(variable)} IN {self.of(source)}{rest}]"
            case tree.Quantifier(name, variable, source, test):
                return f"{name}({self.of(variable)} IN {self.of(source)} WHERE {self.of(test)})"
            case tree.Reduce(accumulator, initial, variable, source, step):
                loop = f"{self.of(variable)} IN {self.of(source)} | {self.of(step)}"
                return f"reduce({self.of(accumulator)} = {self.of(initial)}, {loop})"
        return None

    def _atom(self, expression: Expression) -> str:  # noqa: PLR0911 (one for each kind)
        match expression:
            case tree.Slot(index):
                return self.name(index)
            case tree.Constant(str(text)):
                return f"'{text.translate(_ESCAPES)}'"
            case tree.Constant(value):
                return "null" if value is None else text_of(value)
            case tree.Parameter(name):
                return f"${backticked_if_needed(name)}"
            case tree.ListOf(items):
                return f"[{self.all_of(items)}]"
            case tree.MapOf(keys, values):
                return f"{{{', '.join(self._entries(keys, values))}}}"
            case tree.Call():
                return self._call(expression)
            case tree.Case():
                return self._case(expression)
            case tree.CaseSubject():
                return ""
            case Nested():
                return self._nested(expression)
            case Frozen(value):
                return f"frozen({self.of(value)})"
            case Unchanged(value) | Labelled(value):
                return f"{type(expression).__name__.lower()}({self.of(value)})"
            case Prefilter(condition):
                return f"prefilter({self.of(condition)})"
        return "…"

    def _nested(self, nested: Nested) -> str:
        if call := nested.plugin_call:
            return f"{call.procedure.name}({self.all_of(call.arguments)})"
        return f"{nested.kind} {{ … }}"

    def _call(self, call: tree.Call) -> str:
        match call:
            case tree.Call("count", []):
                return "count(*)"
            case tree.Call("normalize", [text, tree.Constant(form)]):
                return f"normalize({self.of(text)}, {form})"
        arguments = "DISTINCT " * call.distinct + self.all_of(call.arguments)
        return f"{call.spelling or backticked_if_needed(call.name)}({arguments})"

    def _case(self, case: tree.Case) -> str:
        text = "CASE" + self._after(" ", case.subject)
        for test, result in zip(case.conditions, case.results, strict=True):
            condition = self.of(test) if case.subject is None else self._case_test(test)
            text += f" WHEN {condition} THEN {self.of(result)}"
        return f"{text}{self._after(' ELSE ', case.otherwise)} END"

    def _case_test(self, test: Expression) -> str:
        """Format a test without its first operand, which is the subject of the ``CASE``."""
        match test:
            case tree.Connective(_, alternatives):
                return ", ".join(map(self._case_test, alternatives))
            case tree.Unary("NOT", negated):
                return self._case_test(negated).replace("IS", "IS NOT", 1)
        return self._reconstructed(test).lstrip()

    def _after(self, prefix: str, expression: Expression | None) -> str:
        return "" if expression is None else prefix + self.of(expression)

    def _entries(self, keys: list[str], values: list[Expression]) -> list[str]:
        pairs = zip(keys, values, strict=True)
        return [f"{backticked_if_needed(key)}: {self.of(value)}" for key, value in pairs]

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


def _labels(labels: Labels, dynamic_values: Iterator[str]) -> str:
    if isinstance(labels, tree.DynamicLabels):
        return f"${labels.operator}({next(dynamic_values)})"
    terms = [
        backticked_if_needed(term)
        if isinstance(term, str)
        else f"({_labels(term, dynamic_values)})"
        for term in labels.terms
    ]
    if labels.operator == "none":
        return f"!{terms[0]}"
    return _BAR[labels.operator].join(terms) if terms or labels.operator == "all" else "%"
