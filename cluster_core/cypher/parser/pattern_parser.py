"""Parser of graph patterns and label expressions."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Final, Literal

from cluster_core.cypher.parser.expressions import (
    Direction,
    DynamicLabels,
    Expression,
    Labels,
    NodePattern,
    PathPattern,
    RelationshipPattern,
    Variable,
)
from cluster_core.cypher.parser.lexer import NUMBER, PARAMETER
from cluster_core.cypher.parser.numbers import number_of
from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["SHORTEST", "PatternParser"]

SHORTEST: Final[dict[str, Literal["one", "all"]]] = {
    "SHORTESTPATH": "one",
    "ALLSHORTESTPATHS": "all",
}
_LABEL_NESTING: Final = 2


class PatternParser(TokenStream, ABC):
    def __init__(self, text: str, tokens_max: int) -> None:
        super().__init__(text, tokens_max)
        self.bars: set[int] = set()
        """Positions of the ``|`` tokens that belong to a comprehension, not a label expression."""

    @abstractmethod
    def expression(self) -> Expression: ...

    @abstractmethod
    def atom(self) -> Expression: ...

    def where(self) -> Expression | None:
        return self.expression() if self.accept("WHERE") else None

    def begins_pattern(self, at: int) -> bool:
        """Return True if a pattern starts at ``at``, rather than arithmetic in parentheses."""
        keys = self.keys
        if keys[at] != "(" or at not in self.closing:
            return False
        inside = at + 1 + self.tokens[at + 1].is_name
        if keys[inside] not in (")", ":", "{", "WHERE", PARAMETER):
            return False
        at = self.closing[at] + 1
        at += keys[at] == "<"
        if keys[at] != "-":
            return False
        at = (self.closing.get(at + 1, at) if keys[at + 1] == "[" else at) + 1
        return keys[at] == "-" and keys[at + 1] in ("(", ">")

    def path(self) -> PathPattern:
        start = self.token.start
        variable = None
        if self.keys[self.position + 1] == "=":
            variable = self.variable()
            self.take()
        if shortest := SHORTEST.get(self.key):
            self.take()
            self.expect("(")
            path = self._chain()
            self.expect(")")
        else:
            shortest = self._selector()
            path = self._chain()
            path.selector = shortest is not None
        path.variable, path.shortest = variable, shortest
        return self.placed(path, start)

    def _selector(self) -> Literal["one", "all"] | None:
        if self.accept("ALL", "SHORTEST"):
            return "all"
        if self.sees("SHORTEST", NUMBER):
            self.take()
            if self.token.text != "1":
                raise self.unsupported(
                    "only SHORTEST 1, ANY SHORTEST and ALL SHORTEST are supported"
                )
            self.take()
            return "one"
        return "one" if self.accept("ANY", "SHORTEST") else None

    def _chain(self) -> PathPattern:
        path = PathPattern(None, [self.node()], [])
        while self.key == "-" or self.sees("<", "-"):
            path.relationships.append(self.relationship())
            path.nodes.append(self.node())
        if self.key == "(":
            raise self._quantified()
        return path

    def _quantified(self) -> Exception:
        return self.unsupported(
            "a pattern in parentheses cannot be repeated: repeat one relationship, as in "
            "-[:T*1..3]->, and put a comma between two patterns"
        )

    def node(self) -> NodePattern:
        start = self.token.start
        self.expect("(")
        if self.key == "(":
            raise self._quantified()
        node = NodePattern(self._own_name(), self._own_labels(), self._properties(), self.where())
        self.expect(")")
        return self.placed(node, start)

    def relationship(self) -> RelationshipPattern:
        start = self.token.start
        found = RelationshipPattern(None, None, None, None, "both", None)
        left = self.accept("<")
        self.expect("-")
        if self.accept("["):
            found.variable, found.labels = self._own_name(), self._own_labels()
            found.length = self._length()
            found.properties, found.where = self._properties(), self.where()
            self.expect("]")
        self.expect("-")
        right = self.accept(">")
        found.direction = _direction(left, right)
        found.length = found.length or self._repetition()
        return self.placed(found, start)

    def _own_name(self) -> Variable | None:
        return self.variable() if self.token.is_name and self.key != "WHERE" else None

    def _own_labels(self) -> Labels | None:
        return self.labels() if self.key == ":" else None

    def _properties(self) -> Expression | None:
        return self.atom() if self.key in ("{", PARAMETER) else None

    def _length(self) -> tuple[int, int | None] | None:
        if not self.accept("*"):
            if self.key == "..":
                raise self.refusal(
                    "a length range must start with `*`", "InvalidRelationshipPattern"
                )
            return None
        least = self._bound()
        most = self._bound() if self.accept("..") else least
        return 1 if least is None else least, most

    def _repetition(self) -> tuple[int, int | None] | None:
        """Parse a quantifier after the arrow: ``+``, ``*`` or ``{1,3}``."""
        if self.key in ("+", "*"):
            return int(self.take().key == "+"), None
        if not self.accept("{"):
            return None
        least = self._bound()
        most = self._bound() if self.accept(",") else least
        self.expect("}")
        return least or 0, most

    def _bound(self) -> int | None:
        if self.key not in (NUMBER, "-", PARAMETER):
            return None
        if self.key != NUMBER or not isinstance(bound := number_of(self.token), int):
            raise self.refusal(
                "a length must be a non-negative integer literal", "InvalidRelationshipPattern"
            )
        self.take()
        return bound

    def labels(self) -> Labels:
        """Parse a label expression, starting at its first colon."""
        self.expect(":")
        found = _joined("all", self.separated(self._alternatives, ":"))
        return Labels("all", [found]) if isinstance(found, str) else found

    def _alternatives(self) -> Labels | str:
        terms = [self._conjunction()]
        while self.position not in self.bars and self.accept("|"):
            self.accept(":")
            terms.append(self._conjunction())
        return _joined("any", terms)

    def _conjunction(self) -> Labels | str:
        return _joined("all", self.separated(self._label, "&"))

    def _dynamic_labels(self) -> Labels:
        is_any = self.take().text.lower() == "any"
        self.expect("(")
        self.descend(_LABEL_NESTING)
        value = self.expression()
        self.depth -= _LABEL_NESTING
        self.expect(")")
        return DynamicLabels("any" if is_any else "all", [], value)

    def _label(self) -> Labels | str:
        if self.accept("%"):
            return Labels("any", [])
        if self.sees("$", "(") or (
            self.sees(PARAMETER, "(") and self.token.text.lower() in ("all", "any")
        ):
            return self._dynamic_labels()
        if self.key not in ("!", "("):
            return self.name("a label")
        self.descend(_LABEL_NESTING)
        found: Labels | str
        if self.take().key == "!":
            found = Labels("none", [self._label()])
        else:
            found = self._alternatives()
            self.expect(")")
        self.depth -= _LABEL_NESTING
        return found


def _joined(operator: Literal["all", "any"], terms: list[Labels | str]) -> Labels | str:
    return terms[0] if len(terms) == 1 else Labels(operator, terms)


def _direction(left: bool, right: bool) -> Direction:
    return "both" if left == right else "in" if left else "out"
