"""Expression parser, by precedence climbing. The levels are those of CIP2021-08-10."""

import math
from abc import abstractmethod
from typing import Final

from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.clauses import Match, Query, Subquery
from cluster_core.cypher.parser.expressions import Expression
from cluster_core.cypher.parser.lexer import END, INTERPOLATED, NUMBER, PARAMETER, QUOTED, STRING
from cluster_core.cypher.parser.numbers import number_of
from cluster_core.cypher.parser.pattern_parser import PATH_OPENERS, SHORTEST, PatternParser
from cluster_core.cypher.parser.rewritten_forms import all_reduce, concatenation, map_comprehension
from cluster_core.cypher.parser.token_stream import SUBQUERY_NESTING
from cluster_core.cypher.parser.types import type_spec
from cluster_core.cypher.parser.vector_calls import VECTOR_CALLS, vector_arguments

__all__ = ["ExpressionParser", "precedence"]

_OR, _XOR, _AND, _NOT, _COMPARISON, _PREDICATE, _SUM, _PRODUCT, _POWER, _SIGN = range(1, 11)
_LEVELS: Final = {
    "OR": _OR,
    "XOR": _XOR,
    "AND": _AND,
    **dict.fromkeys(("=", "<>", "!=", "<", "<=", ">", ">="), _COMPARISON),
    **dict.fromkeys(("IS", "IN", "STARTS", "ENDS", "CONTAINS", "=~"), _PREDICATE),
    **dict.fromkeys(("+", "-", "||"), _SUM),
    **dict.fromkeys(("*", "/", "%"), _PRODUCT),
    "^": _POWER,
}
_WORDS: Final = {"TRUE": True, "FALSE": False, "NULL": None}
_FLOATS: Final = {"NaN": math.nan, "Infinity": math.inf, "Inf": math.inf}
_NORMAL_FORMS: Final = ("NFC", "NFD", "NFKC", "NFKD")
_AFTER_IS: Final = ("NOT", "NULL", "TYPED", ":", "NORMALIZED", *_NORMAL_FORMS)
_AFTER_CASE_IS: Final = (*_AFTER_IS, "LABELED", "BEFORE", "AFTER", "SAME")
_CASE_OPERATORS: Final = ("=", "<>", "<", "<=", ">", ">=", "=~")
_TRIMS: Final = {"BOTH": "btrim", "LEADING": "ltrim", "TRAILING": "rtrim"}
_ALL_REDUCE_NESTING: Final = 6
_MAP_COMPREHENSION_NESTING: Final = 8
_AFTER_VARIABLE: Final = frozenset((*_LEVELS, ")", ",", ".", "[", "{", ":"))
_ONLY_AFTER_OPERAND: Final = frozenset((".", ":", "=", "<>", "<", "<=", ">", ">=", "*", "END"))
_AFTER_EXPRESSION: Final = frozenset(
    f"""{" ".join(_LEVELS)} AS ASC ASCENDING CALL CREATE DELETE DESC DESCENDING DETACH ELSE END
    FILTER FINISH FOR FOREACH INSERT LET LIMIT LOAD MATCH MERGE NEXT NODETACH OFFSET ON OPTIONAL
    REMOVE RETURN SEARCH SET SHOW SKIP TERMINATE THEN UNION UNWIND USE WHEN WHERE WITH""".split()
)
"""The words that can follow a condition, other than those before ``BY``."""
_OPERAND_STARTS: Final = frozenset((NUMBER, STRING, INTERPOLATED, PARAMETER, "(", "[", "{"))
_LAST_WORDS: Final = frozenset(("ASC", "ASCENDING", "DESC", "DESCENDING", "END", "FINISH"))
"""Those of ``_AFTER_EXPRESSION`` that need nothing after them."""
_AFTER_OPERAND: Final = frozenset(
    (".", ",", ")", "]", "}", ";", END, "AND", "AS", "OR", "RETURN", "THEN", "WITH", "XOR")
)
_SPECIAL_FORMS: Final = frozenset(
    ("ALL", "ANY", "NONE", "SINGLE", "REDUCE", "ALLREDUCE", "EXISTS", "PROPERTY_EXISTS")
)
_AFTER_CASE_SUBJECT: Final = frozenset(("WHEN", "THEN", "ELSE", "CASE", ",", ")", "]", "}", END))
"""The search for the ``WHEN`` of a ``CASE`` ends at these."""


def precedence(expression: Expression) -> int:
    """Return how tightly the outermost operator binds. Atoms and lookups have the highest level."""
    match expression:
        case expressions.Unary("NOT"):
            return _NOT
        case (
            expressions.Unary("-" | "+") | expressions.HasLabels() | expressions.HasDynamicLabels()
        ):
            return _SIGN
        case expressions.Constant(int() | float() as number) if number < 0:
            return _SIGN
        case expressions.Unary() if expressions.checks_operand(expression):
            pass
        case expressions.Unary() | expressions.IsTyped() | expressions.IsNormalized():
            return _PREDICATE
        case expressions.Binary(operator) | expressions.Connective(operator):
            return _LEVELS[operator.partition(" ")[0]]
    return _SIGN + 1


class ExpressionParser(PatternParser):
    chains = 0
    """The number of chained comparisons parsed so far."""
    open_cases = 0
    """The number of ``CASE`` expressions around the current token."""

    @abstractmethod
    def query(self) -> Query: ...

    def expression(self, above: int = 0) -> Expression:
        """Parse an expression whose operators bind more tightly than the level ``above``."""
        self.descend()
        start = self.token.start
        left = self._prefixed()
        while (level := self._level()) > above:
            left = self.placed(self._infix(left, level), start)
        self.depth -= 1
        return left

    def _level(self) -> int:
        key = self.keys[self.position]
        return _PREDICATE if key == ":" and self.sees(":", ":") else _LEVELS.get(key, 0)

    def _prefixed(self) -> Expression:
        start, key = self.token.start, self.key
        if key not in ("NOT", "-", "+"):
            return self.postfixed()
        self.take()
        if key == "-" and self.key == NUMBER:
            return self.placed(expressions.Constant(number_of(self.take(), negative=True)), start)
        return self.placed(
            expressions.Unary(key, self.expression(_NOT if key == "NOT" else _SIGN)), start
        )

    def _infix(self, left: Expression, level: int) -> Expression:
        if level == _COMPARISON:
            return self._comparisons(left)
        if self.accept(":", ":"):
            return expressions.IsTyped(left, type_spec(self, self.bars))
        operator = self.take().key
        if level <= _AND:
            others = self.separated(lambda: self.expression(level), operator)
            return expressions.Connective(operator, [left, *others])
        if operator == "IS":
            return self._after_is(left)
        if operator in ("STARTS", "ENDS"):
            self.expect("WITH")
            operator += " WITH"
        return expressions.Binary(operator, left, self.expression(level))

    def _after_is(self, operand: Expression) -> Expression:
        is_negated = self.accept("NOT")
        if self.accept("NULL"):
            return _null_test("IS NOT NULL" if is_negated else "IS NULL", operand)
        test: Expression
        if self.accept("TYPED") or self.accept(":", ":"):
            test = expressions.IsTyped(operand, type_spec(self, self.bars))
        elif self.key == "NORMALIZED" or self.key in _NORMAL_FORMS:
            form = "NFC" if self.key == "NORMALIZED" else self.take().key
            self.expect("NORMALIZED")
            test = expressions.IsNormalized(operand, form)
        elif self._sees_chronology(0, may_be_label=isinstance(operand, expressions.Variable)):
            words = [self.take().key for _ in range(1 + (self.key == "SAME"))]
            test = expressions.Binary(
                " ".join(["IS", *words]), operand, self.expression(_PREDICATE)
            )
        elif self._accept_labeled() or isinstance(operand, expressions.Variable):
            test = expressions.label_predicate(operand, self.label_expression())
        else:
            raise self.unexpected(
                "`NULL`, `::`, `TYPED`, `NORMALIZED`, `LABELED`, `BEFORE`, `AFTER` or `SAME`"
            )
        test.start = operand.start  # without an end, since its text may include the NOT
        return expressions.Unary("NOT", test) if is_negated else test

    def _sees_chronology(self, ahead: int, *, may_be_label: bool) -> bool:
        """Tell ``IS BEFORE x`` from ``IS Before``, a label predicate that a keyword may follow."""
        word, operand, following = self.tokens[self.position + ahead : self.position + ahead + 3]
        if word.key not in ("BEFORE", "AFTER"):
            return word.key == "SAME" and operand.key in ("INSTANT", "REPRESENTATION")
        if not may_be_label or not operand.is_name:
            return not may_be_label or operand.key in _OPERAND_STARTS
        if operand.key not in _AFTER_EXPRESSION:
            return following.key != "BY"
        if operand.text not in self.variables:
            return False
        if operand.key == "END":
            return not self.open_cases or following.key in (".", "THEN")
        return following.key == "." or (
            operand.key not in _LAST_WORDS and following.key in _AFTER_OPERAND
        )

    def _accept_labeled(self) -> bool:
        """Consume ``LABELED``, unless it is itself the label."""
        if self.key != "LABELED":
            return False
        label, following = self.tokens[self.position + 1 : self.position + 3]
        is_label = label.is_name and label.key not in _AFTER_EXPRESSION and following.key != "BY"
        return (is_label or label.key in ("!", "(", "$")) and self.accept("LABELED")

    def _comparisons(self, left: Expression) -> Expression:
        """``a < b < c`` is ``a < b AND b < c``."""
        chain: list[Expression] = []
        chains_before = self.chains
        while _LEVELS.get(self.key) == _COMPARISON:
            if self.key == "!=":
                raise self.refusal("use `<>` for inequality")
            if chain and self.chains > chains_before:  # each nested chain would double the work
                raise self.unsupported("chained comparisons cannot be nested: use AND")
            operator, right = self.take().key, self.expression(_COMPARISON)
            chain.append(self.placed(expressions.Binary(operator, left, right), left.start))
            left = right
        self.chains += len(chain) > 1
        return chain[0] if len(chain) == 1 else expressions.Connective("AND", chain)

    def postfixed(self) -> Expression:
        start = self.token.start
        subject = self.atom()
        while self.key in (".", "["):
            if self.take().key == ".":
                subject = expressions.Property(subject, self.name("the name of a property"))
            else:
                subject = self._subscript(subject)
            self.placed(subject, start)
        if self.key == ":" and not self.sees(":", ":") and self.position not in self.bars:
            return self.placed(expressions.label_predicate(subject, self.labels()), start)
        if (
            self.key == "IS"
            and isinstance(subject, expressions.Variable)
            and self.keys[self.position + 1] not in _AFTER_IS
            and not self._sees_chronology(1, may_be_label=True)
        ):
            self.take()
            self._accept_labeled()
            return self.placed(expressions.label_predicate(subject, self.label_expression()), start)
        return subject

    def _subscript(self, subject: Expression) -> Expression:
        low = None if self.key == ".." else self.expression()
        if low is not None and self.accept("]"):
            return expressions.Subscript(subject, low)
        if not self.accept(".."):
            raise self.unexpected("`]` or `..`")
        high = None if self.key == "]" else self.expression()
        self.expect("]")
        return expressions.Slice(subject, low, high)

    def atom(self) -> Expression:
        token = self.token
        found: Expression
        if token.is_name:
            found = self._named()
        elif token.key == NUMBER:
            found = expressions.Constant(number_of(self.take()))
        elif token.key == STRING:
            found = expressions.Constant(self.take().text)
        elif token.key == PARAMETER:
            found = expressions.Parameter(self.take().text)
        elif token.key == "[":
            found = self._bracketed()
        elif token.key == "{":
            found = self._braced()
        elif token.key == INTERPOLATED:
            found = self._interpolated()
        elif self.begins_pattern(self.position):
            found = expressions.PatternPredicate(self.path())
        elif self.accept("("):
            found = self.expression()
            self.expect(")")
        else:
            raise self.unexpected("an expression")
        return self.placed(found, token.start)

    def _interpolated(self) -> Expression:
        """``s'a{x}'`` is ``'a' || toString(x)``."""
        start = self.take().start
        texts: list[Expression] = []
        while True:
            piece = self.take()
            if piece.text:
                texts.append(expressions.Constant(piece.text, start=start))
            if self.text[piece.end - 1] != "{":
                return concatenation(texts)
            self.expect("{")
            value = self.expression()
            texts.append(expressions.Call("tostring", [value], start=value.start))
            self.expect("}")

    def _braced(self) -> Expression:
        if self._reserve_map_separators(self.position):
            return self._map_comprehension()
        self.take()
        entries = self.until("}", self._entry)
        return expressions.MapOf([key for key, _ in entries], [value for _, value in entries])

    def _reserve_map_separators(self, opening: int) -> bool:
        """Mark the ``|`` and the ``:`` of a map comprehension, or return False for a literal.

        ``{k: v IN list}`` is a literal, and so is one whose only ``|`` is in a label expression.
        """
        keys = self.keys
        source = opening + (5 if keys[opening + 2] == ":" else 3)
        if keys[source - 1] != "IN" or self._has_items(opening):
            return False
        signs, cases = [], 0
        for at in self.directly_inside(opening):
            if at >= source and keys[at - 1] != ".":
                cases += (keys[at] == "CASE") - (keys[at] == "END" and cases > 0)
                if not cases and keys[at] in ("WHERE", "|", ":", "IS"):
                    signs.append(at)
        colons = [at for at in signs if keys[at] == ":" and ":" not in (keys[at - 1], keys[at + 1])]
        bars = [at for at in signs if keys[at] == "|" and colons and at < colons[-1]]
        if not bars or keys[signs[0]] not in ("WHERE", "|"):
            return False
        bar = bars[0] if bars[0] == signs[0] else bars[-1]
        self.bars |= {bar, next(at for at in colons if at > bar)}
        return True

    def _map_comprehension(self) -> Expression:
        self.take()
        self.descend(_MAP_COMPREHENSION_NESTING)
        key = None
        if self.keys[self.position + 1] == ":":
            key = self.variable()
            self.take()
            if self.token.text == key.name:
                raise self.refusal("the key and the value need two names", "VariableAlreadyBound")
        variable, source = self.iteration()
        condition = self.where()
        self.expect("|")
        name = self.expression()
        self.expect(":")
        pair = expressions.ListOf([name, self.expression()])
        self.depth -= _MAP_COMPREHENSION_NESTING
        self.expect("}")
        return map_comprehension(key, expressions.Comprehension(variable, source, condition, pair))

    def _entry(self) -> tuple[str, Expression]:
        key = self.take().text if self.key == QUOTED else self.name("a key")
        self.expect(":")
        return key, self.expression()

    def _named(self) -> Expression:
        key, following = self.key, self.keys[self.position + 1]
        if key in _WORDS:
            return expressions.Constant(_WORDS[self.take().key])
        if self.token.text in _FLOATS and self.key == self.token.text.upper():
            return expressions.Constant(_FLOATS[self.take().text])
        if key == "CASE" and self._begins_case():
            return self._case()
        if key == "PATH" and following == "[" and self._has_items(self.position + 1):
            self.take()
            return expressions.Unary("PATH", self.atom())
        if following == "{":
            return self._subquery() if key in ("EXISTS", "COUNT", "COLLECT") else self._projection()
        if following == "(":
            return self._special_form(key) or self._call()
        end = self.position + 1
        while self.keys[end] == "." and self.tokens[end + 1].is_name:
            end += 2
        return self._call() if self.keys[end] == "(" else self.variable()

    def _call(self) -> Expression:
        spelling = ".".join(self.separated(self.name, "."))
        name = spelling.lower()
        self.expect("(")
        if name == "count":
            if self.accept("*", ")"):
                return expressions.Call(name, [])
            if self.key == ")":
                raise self.refusal("count() takes `*` or one argument", "InvalidNumberOfArguments")
        if name == "trim" and self.key not in (")", "DISTINCT"):
            return self._trim()
        if name == "normalize" and self.key != ")":
            return self._normalize()
        if name in VECTOR_CALLS:
            return expressions.Call(name, vector_arguments(self, name, self.expression))
        if name == "uuid" and self.accept(")"):
            random = expressions.Call("randomuuid", [], start=self.tokens[self.position - 1].start)
            return expressions.Call(name, [random])
        distinct = self.accept("DISTINCT")
        is_quantifier = self.sees("ALL", "(") and self.keys[self.position + 3] == "IN"
        if not (distinct or is_quantifier):
            self._accept_keyword("ALL")
        return expressions.Call(name, self.until(")", self.expression), distinct, spelling=spelling)

    def _accept_keyword(self, key: str) -> bool:
        """Consume a keyword that precedes an argument, but not a variable of the same name."""
        return self.keys[self.position + 1] not in _AFTER_VARIABLE and self.accept(key)

    def _trim(self) -> Expression:
        """``trim(LEADING 'x' FROM text)`` is ``ltrim(text, 'x')``."""
        self.descend()
        side = next(filter(self._accept_keyword, _TRIMS), None)
        first = [] if self._accept_keyword("FROM") else self.separated(self.expression)
        if side is None and first and self.key != "FROM":
            call = expressions.Call("trim", first)
        else:
            if first:
                self.expect("FROM")
            call = expressions.Call(_TRIMS[side or "BOTH"], [self.expression(), *first])
        self.expect(")")
        self.depth -= 1
        return call

    def _normalize(self) -> Expression:
        arguments = [self.expression()]
        if self.accept(","):
            if self.key not in _NORMAL_FORMS:
                raise self.unexpected("`NFC`, `NFD`, `NFKC` or `NFKD`")
            arguments.append(expressions.Constant(self.take().key))
        self.expect(")")
        return expressions.Call("normalize", arguments)

    def _special_form(self, key: str) -> Expression | None:
        """Parse a construct that only looks like a function call, or return None."""
        if key in SHORTEST:
            return expressions.ShortestPath(self.path())
        if key not in _SPECIAL_FORMS:
            return None
        opening = self.position + 1
        self.position += 2
        found: Expression
        if key == "REDUCE":
            found = self._reduce(opening)
        elif key == "ALLREDUCE":
            self.descend(_ALL_REDUCE_NESTING)
            reduction = self._reduce(opening)
            self.expect(",")
            found = all_reduce(reduction, self.expression())
            self.depth -= _ALL_REDUCE_NESTING
        elif key == "PROPERTY_EXISTS":
            found = self._property_exists()
        elif key == "EXISTS":
            found = self.expression()
            if isinstance(found, expressions.PatternPredicate):
                found = Subquery("EXISTS", Query([[Match([found.pattern], None)]]))
            else:
                found = _null_test("IS NOT NULL", found)
        else:
            variable, source = self.iteration()
            self.expect("WHERE")
            found = expressions.Quantifier(key.lower(), variable, source, self.expression())
        self.expect(")")
        return found

    def _property_exists(self) -> Expression:
        element = self.variable()
        self.expect(",")
        value = expressions.Property(element, self.name("the name of a property"))
        tests = [_null_test("IS NOT NULL", it) for it in (element, value)]
        return expressions.Case(None, [tests[0]], [tests[1]], None)

    def iteration(self) -> tuple[expressions.Variable, Expression]:
        variable = self.variable()
        self.expect("IN")
        return variable, self.expression()

    def _reduce(self, opening: int) -> expressions.Reduce:
        self._reserve_bar(opening)
        accumulator = self.variable()
        self.expect("=")
        initial = self.expression()
        self.expect(",")
        variable, source = self.iteration()
        self.expect("|")
        return expressions.Reduce(accumulator, initial, variable, source, self.expression())

    def _reserve_bar(self, opening: int) -> None:
        """Mark the ``|`` of a comprehension: the first one, or the last if ``WHERE`` precedes it.

        Any others in that ``WHERE`` belong to label expressions.
        """
        signs = [at for at in self.directly_inside(opening) if self.keys[at] in ("|", "WHERE")]
        if signs:
            self.bars.add(signs[0] if self.keys[signs[0]] == "|" else signs[-1])

    def _bracketed(self) -> Expression:
        opening = self.position
        self.take()
        second = self.keys[self.position + 1] if self.token.is_name else None
        iterates = second == "IN" and self.key not in _WORDS
        matches = self.begins_pattern(self.position + 2 * (second == "="))
        if not (iterates or matches) or self._has_items(opening):
            return expressions.ListOf(self.until("]", self.expression))
        self._reserve_bar(opening)
        found: Expression
        if iterates:
            variable, source = self.iteration()
            condition = self.where()
            result = self.expression() if self.accept("|") else None
            found = expressions.Comprehension(variable, source, condition, result)
        else:
            pattern, condition = self.path(), self.where()
            self.expect("|")
            found = expressions.PatternComprehension(pattern, condition, self.expression())
        self.expect("]")
        return found

    def _has_items(self, opening: int) -> bool:
        """Return True if the brackets contain a comma, other than one of ``WHEN 1, 2 THEN``."""
        has_case, open_tests = False, 0
        for at in self.directly_inside(opening):
            key = self.keys[at]
            if key == "," and not open_tests:
                return True
            if self.keys[at - 1] != ".":
                has_case |= key == "CASE"
                open_tests += has_case * ((key == "WHEN") - (key == "THEN"))
        return False

    def _begins_case(self) -> bool:
        """Tell ``CASE``, which leads to a ``WHEN``, from a variable of the same spelling."""
        at, keys = self.position + 1, self.keys
        if self.token.text not in self.variables or keys[at] == "CASE":
            return True
        if keys[at] in _ONLY_AFTER_OPERAND or keys[at - 2] == "CASE":
            return False
        while keys[at] not in _AFTER_CASE_SUBJECT or keys[at : at + 2] == ["CASE", "."]:
            is_property = keys[at] == "." and self.tokens[at + 1].is_name
            at = self.closing.get(at, at) + 1 + is_property
        # In `THEN case WHEN`, only the letter case shows that the WHEN belongs to an outer CASE.
        is_alike = self.tokens[at].text.islower() == self.token.text.islower()
        return keys[at] == "WHEN" and (is_alike or not self.open_cases)

    def _case(self) -> Expression:
        self.take()
        self.open_cases += 1
        case = expressions.Case(None if self.key == "WHEN" else self.expression(), [], [], None)
        while self.accept("WHEN"):
            case.conditions.append(self.expression() if case.subject is None else self._tests())
            self.expect("THEN")
            case.results.append(self.expression())
        if not case.conditions:
            raise self.unexpected("`WHEN`")
        case.otherwise = self.expression() if self.accept("ELSE") else None
        self.expect("END")
        self.open_cases -= 1
        return case

    def _tests(self) -> Expression:
        """Parse the alternatives after ``WHEN`` in a ``CASE`` with a subject."""
        self.descend()
        start, tests = self.token.start, self.separated(self._test)
        self.depth -= 1
        return self.placed(
            tests[0] if len(tests) == 1 else expressions.Connective("OR", tests), start
        )

    def _test(self) -> Expression:
        start, key, following = self.token.start, self.key, self.keys[self.position + 1]
        subject = expressions.CaseSubject(start=start)
        test: Expression
        if key in _CASE_OPERATORS:
            test = expressions.Binary(self.take().key, subject, self.expression(_COMPARISON))
        elif (key == "IS" and following in _AFTER_CASE_IS) or (
            key in ("STARTS", "ENDS") and following == "WITH"
        ):
            test = self._infix(subject, _PREDICATE)
        elif key == ":" and following != ":":
            test = expressions.label_predicate(subject, self.labels())
        else:
            test = expressions.Binary("=", subject, self.expression())
        return self.placed(test, start)

    def _projection(self) -> Expression:
        subject = self.variable()
        projection = expressions.MapProjection(subject, False, [], [])
        self.expect("{")
        for entry in self.until("}", lambda: self._projected(subject)):
            if entry is None:
                projection.everything = True
            else:
                projection.keys.append(entry[0])
                projection.values.append(entry[1])
        return projection

    def _projected(self, subject: Expression) -> tuple[str, Expression] | None:
        start = self.token.start
        if self.accept(".", "*"):
            return None
        if self.accept("."):
            key = self.name("the name of a property")
            return key, self.placed(expressions.Property(subject, key), start)
        if self.keys[self.position + 1] == ":":
            return self._entry()
        variable = self.variable()
        return variable.name, variable

    def _subquery(self) -> Expression:
        kind = self.take().key
        self.expect("{")
        self.descend(SUBQUERY_NESTING)
        start = self.token.start
        if self.key in PATH_OPENERS or self.keys[self.position + 1] == "=":
            match = self.placed(Match(self.paths(), self.where()), start)
            query = self.placed(Query([[match]]), start)
        else:
            query = self.query()
        self.depth -= SUBQUERY_NESTING
        self.expect("}")
        return Subquery(kind, query)


def _null_test(operator: str, operand: Expression) -> Expression:
    if isinstance(operand, expressions.Property):
        operand.null_if_deleted = True
    return expressions.Unary(operator, operand)
