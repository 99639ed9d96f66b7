"""Parser of graph patterns and label expressions."""

from abc import ABC, abstractmethod
from typing import Final, Literal

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.expressions import (
    Connective,
    Direction,
    DynamicLabels,
    Expression,
    Labels,
    MapOf,
    NodePattern,
    Parameter,
    PathPattern,
    QuantifiedPattern,
    RelationshipPattern,
    Selector,
    Variable,
)
from cluster_core.cypher.parser.lexer import NUMBER, PARAMETER
from cluster_core.cypher.parser.numbers import number_of
from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["PATH_OPENERS", "SHORTEST", "PatternParser"]

SHORTEST: Final[dict[str, Literal["one", "all"]]] = {
    "SHORTESTPATH": "one",
    "ALLSHORTESTPATHS": "all",
}
_PATH_MODES: Final = ("WALK", "TRAIL", "ACYCLIC")
PATH_OPENERS: Final = frozenset(
    ("(", "ALL", "ANY", "SHORTEST", *SHORTEST, *_PATH_MODES, "DIFFERENT", "REPEATABLE")
)
"""The tokens that can begin the patterns of a ``MATCH``, other than a variable."""
_LABEL_NESTING: Final = 2
_PATH_NESTING: Final = 3


class PatternParser(TokenStream, ABC):
    def __init__(self, text: str, tokens_max: int) -> None:
        super().__init__(text, tokens_max)
        self.bars: set[int] = set()
        """Positions of the ``|`` and ``:`` that belong to a comprehension, not to labels."""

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
        follows_name = keys[inside] in (")", ":", "{", "WHERE", "IS", PARAMETER)
        if not follows_name and not self._is_label_keyword(at + 1):
            return False
        at = self.closing[at] + 1
        at += keys[at] == "<"
        if keys[at] != "-":
            return False
        at = (self.closing.get(at + 1, at) if keys[at + 1] == "[" else at) + 1
        return keys[at] == "-" and keys[at + 1] in ("(", ">")

    def paths(self) -> list[PathPattern]:
        """Parse the match mode and the patterns of a ``MATCH``."""
        is_repeatable = self._accept_match_mode("REPEATABLE", "ELEMENT")
        if not is_repeatable:
            self._accept_match_mode("DIFFERENT", "RELATIONSHIP")
        return self.separated(lambda: self.path(is_repeatable=is_repeatable))

    def _accept_match_mode(self, adjective: str, noun: str) -> bool:
        return (
            self.accept(adjective, f"{noun}S")
            or self.accept(adjective, noun, "BINDINGS")
            or self.accept(adjective, noun)
        )

    def path(self, *, is_repeatable: bool = False) -> PathPattern:
        start = self.token.start
        variable, mode = None, "WALK"
        if self.keys[self.position + 1] == "=":
            variable = self.variable()
            self.take()
        if shortest := SHORTEST.get(self.key):
            self.take()
            self.expect("(")
            path = self._concatenation()
            self.expect(")")
        else:
            selector, mode = self._prefix()
            path = self._concatenation()
            path.selector = selector
        if is_repeatable and (shortest or mode != "WALK"):
            other = "shortestPath()" if shortest else mode
            raise _invalid(f"REPEATABLE ELEMENTS cannot be combined with {other}", start)
        if is_repeatable or mode == "ACYCLIC":
            path.mode = "walk" if is_repeatable else "acyclic"
        if path.inner_variable is not None and path.selector is None:
            message = "a path variable in parentheses needs a selector: write p = (…)"
            raise _invalid(message, path.inner_variable.start)
        path.variable, path.shortest = variable, shortest
        return self.placed(path, start)

    def _prefix(self) -> tuple[Selector | None, str]:
        """Parse the selector and the path mode.

        ``ANY k`` is read as ``SHORTEST k``, which is one of its valid answers.
        """
        if self.key not in ("ALL", "ANY", "SHORTEST"):
            return None, self._path_mode() if self.key in _PATH_MODES else "WALK"
        word = self.take().key
        is_shortest = word != "SHORTEST" and self.accept("SHORTEST")
        count = None if is_shortest or word == "ALL" else self._path_count()
        mode = self._path_mode()
        if word == "ALL":
            return Selector(1, groups=True) if is_shortest else Selector(None), mode
        groups = word == "SHORTEST" and (self.accept("GROUP") or self.accept("GROUPS"))
        if word == "SHORTEST" and count is None and not groups:
            raise self.unexpected("a number of paths, as in SHORTEST 1")
        return Selector(1 if count is None else count, groups), mode

    def _path_mode(self) -> str:
        mode = self.take().key if self.key in _PATH_MODES else "WALK"
        if not self.accept("PATH"):
            self.accept("PATHS")
        return mode

    def _path_count(self) -> int | str | None:
        if self.key == PARAMETER:
            return self.take().text
        if self.key not in (NUMBER, "-"):
            return None
        if self.key != NUMBER or not isinstance(count := number_of(self.token), int) or not count:
            raise self.refusal("the number of paths must be a positive integer or a parameter")
        self.take()
        return count

    def _concatenation(self) -> PathPattern:
        """Parse simple and quantified patterns. Adjacent ones share a node, written or not."""
        start, path = self.token.start, PathPattern(None, [], [])
        may_be_empty = True
        while self.key == "(" or not path.nodes:
            ends_in_node = len(path.nodes) > len(path.relationships)
            if not self._sees_parenthesized():
                if ends_in_node:
                    raise self.refusal("put a relationship or a comma between two node patterns")
                self._chain(path)
                may_be_empty = False
                continue
            inner = self._parenthesized()
            if (bounds := self._repetition()) is None:
                if path.nodes or self.key == "(":
                    message = "a pattern in parentheses needs a quantifier to adjoin another"
                    raise _invalid(message, inner.start)
                return inner
            path.nodes += [] if ends_in_node else [_any_node()]
            path.relationships.append(_quantified(inner, *bounds))
            may_be_empty &= bounds[0] == 0
        if may_be_empty:
            raise _invalid("this pattern could match no node: add a node pattern beside it", start)
        if len(path.nodes) == len(path.relationships):
            path.nodes.append(_any_node())
        return path

    def _sees_parenthesized(self) -> bool:
        at = self.position
        return self.key == "(" and (self.keys[at + 1] == "(" or self.keys[at + 2] == "=")

    def _parenthesized(self) -> PathPattern:
        start, variable = self.take().start, None
        self.descend(_PATH_NESTING)
        if self.key != "(":
            variable = self.variable()
            self.expect("=")
        path = self._concatenation()
        if variable is not None and path.inner_variable is not None:
            raise _invalid("this path already has a variable", path.inner_variable.start)
        path.inner_variable = variable or path.inner_variable
        if (where := self.where()) is not None:
            path.where = where if path.where is None else Connective("AND", [path.where, where])
        self.depth -= _PATH_NESTING
        self.expect(")")
        return self.placed(path, start)

    def _chain(self, path: PathPattern) -> None:
        path.nodes.append(self.node())
        while self.key == "-" or self.sees("<", "-"):
            path.relationships.append(self.relationship())
            path.nodes.append(self.node())

    def node(self) -> NodePattern:
        start = self.token.start
        self.expect("(")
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
        is_named = (
            self.token.is_name and self.key != "WHERE" and not self._is_label_keyword(self.position)
        )
        return self.variable() if is_named else None

    def _is_label_keyword(self, at: int) -> bool:
        """Tell ``(IS Label)`` from a variable that is named ``is``."""
        if self.keys[at] != "IS":
            return False
        following = self.tokens[at + 1]
        if following.key == "IS":
            return self.keys[at + 2] in (")", "]")
        return following.key in ("!", "%", "(", "$") or (
            self.keys[at + 2] == "("
            if following.key == PARAMETER
            else following.is_name and following.key != "WHERE"
        )

    def _own_labels(self) -> Labels | None:
        if self.accept("IS"):
            return self.label_expression()
        return self.labels() if self.key == ":" else None

    def _properties(self) -> Expression | None:
        properties = self.atom() if self.key in ("{", PARAMETER) else None
        if properties is not None and not isinstance(properties, MapOf | Parameter):
            raise _invalid("a pattern cannot have a map comprehension: use SET", properties.start)
        return properties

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
        """Parse a quantifier after an arrow or a parenthesis: ``+``, ``*`` or ``{1,3}``."""
        if self.key in ("+", "*"):
            return int(self.take().key == "+"), None
        if not self.accept("{"):
            return None
        least = self._bound()
        if self.key == "..":
            raise self.refusal("a quantifier separates its bounds with a comma, as in {1,3}")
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

    def label_expression(self) -> Labels:
        """Parse the label expression after ``IS``."""
        found = self._alternatives()
        return Labels("all", [found]) if isinstance(found, str) else found

    def _alternatives(self) -> Labels | str:
        terms, start = [self._conjunction()], 0
        while self.position not in self.bars and self.key == "|":
            start = self.take().start
            self.accept(":")
            terms.append(self._conjunction())
        return _joined("any", terms, start)

    def _conjunction(self) -> Labels | str:
        terms, start = [self._label()], 0
        while self.key == "&":
            start = self.take().start
            terms.append(self._label())
        return _joined("all", terms, start)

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
        if (token := self.take()).key == "!":
            found = Labels("none", [self._label()], operator_start=token.start)
        else:
            found = self._alternatives()
            self.expect(")")
        self.depth -= _LABEL_NESTING
        return found


def _invalid(message: str, offset: int) -> Exception:
    return syntax_error("UnexpectedSyntax", message, offset)


def _quantified(body: PathPattern, least: int, most: int | None) -> QuantifiedPattern:
    if not body.relationships:
        raise _invalid("a quantified path pattern needs a relationship", body.start)
    if body.inner_variable is not None:
        raise _invalid("a quantified path pattern cannot declare a path variable", body.start)
    for it in body.relationships:
        if it.length is not None:
            raise _invalid("a quantified path pattern cannot contain another repetition", it.start)
    if most is not None and most < max(least, 1):
        message = "the upper bound of a quantifier must be at least 1, and at least its lower bound"
        raise _invalid(message, body.start)
    return QuantifiedPattern(None, None, None, None, "both", (least, most), body, start=body.start)


def _any_node() -> NodePattern:
    return NodePattern(None, None, None, None)


def _joined(
    operator: Literal["all", "any"], terms: list[Labels | str], start: int = 0
) -> Labels | str:
    return terms[0] if len(terms) == 1 else Labels(operator, terms, operator_start=start)


def _direction(left: bool, right: bool) -> Direction:
    return "both" if left == right else "in" if left else "out"
