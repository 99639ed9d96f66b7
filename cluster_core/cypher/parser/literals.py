"""Auto-parameterization: statements that differ only in their data share a plan.

A regular expression finds the numbers, the strings and the lists of either. The rest of the text
and their types are the statement's *shape*. The first statement of a shape is parsed to find the
*sites* at which a literal is only data. These are *lifted*: they are bound as parameters of a known
type. Any other literal, such as one in a column, a range or a ``LIMIT``, stays a part of the key.
"""

import json
import re
from collections.abc import Collection, Hashable, Iterable, Iterator
from functools import reduce
from itertools import chain
from operator import or_
from typing import Final, NamedTuple

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.interpolation import with_plain_quotes
from cluster_core.cypher.parser import clauses
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Expression, LiteralType
from cluster_core.cypher.parser.lexer import unescaped
from cluster_core.cypher.values import KINDS, Datum, Kind
from cluster_core.graph.model.values import INT_MAX

__all__ = ["Literals", "Sites"]

Sites = dict[int, str]
"""The indexes of lifted literals, each with the property that is searched for it, or ""."""

_NUMBER: Final = r"-?(?:0|[1-9][0-9]{0,18})(?:\.[0-9]++)?(?:[eE][-+]?[0-9]{1,2})?(?![\w.])"
_STRING: Final = r"""(?:'(?:[^'\\]++|\\.)*+'|"(?:[^"\\]++|\\.)*+")"""
_LIST: Final = r"\[[ \t\r\n]*+(?>(?:{0}[ \t\r\n]*+,[ \t\r\n]*+)*){0}[ \t\r\n]*+\]"
_LITERAL: Final = re.compile(
    rf"""(?=[-0-9'"\[/`])(?:
        (?P<number>(?<![\w.$]){_NUMBER}) | (?P<string>{_STRING})
      | (?P<numbers>{_LIST.format(_NUMBER)}) | (?P<strings>{_LIST.format(_STRING)})
      | //[^\n]*+ | /\*.*?(?:\*/|\Z) | `[^`]*+`? | ['"].* )""",
    re.VERBOSE | re.DOTALL,
)
_ENDS_OPERAND: Final = re.compile(r"[\w\])`]")
_strings_in: Final = re.compile(_STRING, re.DOTALL).findall
_LENGTH_BITS: Final = 4
"""Lists share a plan if their lengths agree in so many leading bits."""
_TOKENS_PER_ITEM: Final = 3.4
"""A sign, a number and a comma, and an allowance for the rounding of the length."""
_WITHOUT_LITERALS: Final = (tree.Variable, tree.Property, tree.Call)
_WITH_A_PLACE: Final = (
    *("apoc.map.get", "apoc.map.mget", "apoc.map.values"),
    *("apoc.coll.insert", "apoc.coll.insertall", "coll.insert"),
)
"""The order of writes depends on their key or index (``write_order/list_functions.py``)."""


class _Literal(NamedTuple):
    span: tuple[int, int]
    source: str
    value: Datum
    type: LiteralType


class Literals:
    """The literals of a text, found without parsing it.

    >>> Literals("MATCH (n1 {name: 'Ada'}) WHERE n1.age IN [3, 4] RETURN $1[0]", 100).fingerprint
    'MATCH (n1 {name: ?}) WHERE n1.age IN ? RETURN $1[?]'
    """

    def __init__(self, text: str, tokens_max: int) -> None:
        self.text: Final = text
        self._found: list[_Literal] = []
        pieces, end, items = list[str](), 0, 0
        for match in _LITERAL.finditer(with_plain_quotes(text)):
            if items > tokens_max:
                break
            is_whole = text.startswith(match[0], match.start())  # no piece beside a placeholder
            if match.lastgroup and is_whole and (literal := _literal(match)):
                self._found.append(literal)
                is_subscript = _ENDS_OPERAND.match(text, match.start() - 1) and match[0][0] == "["
                pieces += text[end : match.start()], "[?]" if is_subscript else "?"
                end, items = match.end(), items + 1 + literal.type.length
        self.fingerprint: Final = "".join([*pieces, text[end:]])
        # Only the parser knows if a text has too many tokens, or uses the name of a lifted literal.
        if "\0" in text or _TOKENS_PER_ITEM * items + len(self.fingerprint) > tokens_max:
            self._found = []
        types = [(literal.type, literal.source[0] == "-") for literal in self._found]
        self.shape: Final[Hashable] = (self.fingerprint, *types) if types else None

    def lift(self, query: clauses.Query, kept: Collection[int]) -> Sites:
        """Mark the literals for the binder in the syntax tree of this text, except ``kept``."""
        indexes, sites = {literal.span: index for index, literal in enumerate(self._found)}, {}
        for part, key in _in_query(query):
            index = indexes.get((part.start, part.end))
            if index is not None and index not in kept:
                literal = self._found[index].type
                part.lifted = tree.Parameter(f"\0{index}", literal, start=part.start, end=part.end)
                sites[index] = key
        return sites

    def key(self, lifted: Collection[int]) -> Hashable:
        """Return a key that is equal for the texts that differ only in the ``lifted`` literals."""
        kept = ["" if at in lifted else literal.source for at, literal in enumerate(self._found)]
        return self.shape, *kept

    def parameters(self, lifted: Iterable[int]) -> dict[str, Datum]:
        return {f"\0{index}": self._found[index].value for index in lifted}

    def characters(self, lifted: Iterable[int]) -> int:
        return sum(len(self._found[index].source) for index in lifted)

    def offset_from(self, other: Literals, offset: int) -> int:
        """Return the offset in this text for one in another text of its shape."""
        for own, theirs in zip(reversed(self._found), reversed(other._found), strict=True):
            if theirs.span[1] <= offset:
                return offset + own.span[1] - theirs.span[1]
        return offset


def _literal(match: re.Match[str]) -> _Literal | None:
    """Return None for a literal that the parser may refuse."""
    source, is_list = match[0], match.lastgroup in ("numbers", "strings")
    values: list[Datum]
    if match.lastgroup in ("number", "numbers"):
        values = json.loads(source if is_list else f"[{source}]")
        if max(map(abs, values)) > INT_MAX:
            return None
    else:
        try:
            values = [unescaped(string[1:-1], 0) for string in _strings_in(source)]
        except CypherError:
            return None
    if not is_list:
        return _Literal(match.span(), source, values[0], LiteralType(KINDS[type(values[0])]))
    items = reduce(or_, map(KINDS.__getitem__, set(map(type, values))))
    ignored_bits = max(len(values).bit_length() - _LENGTH_BITS, 0)
    length = len(values) >> ignored_bits << ignored_bits
    return _Literal(match.span(), source, values, LiteralType(Kind.LIST, items, length))


_Candidates = Iterator[tuple[tree.Constant | tree.ListOf, str]]


def _in_query(query: clauses.Query) -> _Candidates:
    return _in_clauses(clause for branch in query.branches for clause in branch)


def _in_clauses(parts: Iterable[clauses.Clause | clauses.Change]) -> _Candidates:
    for part in parts:
        match part:
            case clauses.Match(patterns, where):
                yield from _in_patterns(patterns, are_searched=True)
                yield from _in_condition(where)
                yield from _in_values([part.search.query] if part.search else [])
            case clauses.Filter(condition):
                yield from _in_condition(condition)
            case clauses.When(queries=queries):
                yield from chain.from_iterable(map(_in_query, queries))
            case clauses.Create(patterns):
                yield from _in_patterns(patterns, are_searched=False)
            case clauses.Merge(pattern, on_create, on_match):
                yield from _in_patterns([pattern], are_searched=True)
                yield from _in_clauses([*on_create, *on_match])
            case clauses.Update(inner) | clauses.Foreach(clauses=inner):
                yield from _in_clauses(inner)
            case clauses.SetProperty(value=value) | clauses.SetProperties(value=value):
                yield from _in_values([value])
            case clauses.Unwind(source):
                yield from _in_values([source])
            case clauses.CallSubquery(query) | clauses.Part(query):
                yield from _in_query(query)
            case clauses.CallProcedure(name, list(arguments)) if name.startswith("db.index."):
                yield from _in_values(arguments)
            case clauses.Projection(final=False, items=items, order=[], where=None):
                values = (item.expression for item in items)
                yield from _in_values(value for value in values if isinstance(value, tree.ListOf))
            case clauses.Projection(final=False, items=items, where=where):
                terms = (term for item in items for term in item.expression.walk())
                if all(isinstance(term, _WITHOUT_LITERALS) for term in terms):  # none is repeated
                    yield from _in_condition(where)


def _in_patterns(patterns: list[tree.PathPattern], *, are_searched: bool) -> _Candidates:
    for pattern in patterns:
        for element in (*pattern.nodes, *pattern.relationships):
            if isinstance(properties := element.properties, tree.MapOf):
                for key, value in zip(properties.keys, properties.values, strict=True):
                    yield from _in_values([value], key if are_searched else "")
            yield from _in_condition(element.where)


def _in_condition(condition: Expression | None) -> _Candidates:
    match condition:
        case tree.Connective() | tree.Unary("NOT"):
            for operand in condition.parts():
                yield from _in_condition(operand)
        case tree.Binary("=", tree.Property(_, key), value):
            yield from _in_values([value], key)
        case tree.Binary("=" | "<>" | "IN", tree.Property() | tree.Call("id" | "elementid"), value):
            yield from _in_values([value])
        case tree.PatternPredicate(pattern):
            yield from _in_patterns([pattern], are_searched=True)
        case clauses.Subquery("EXISTS", query):
            yield from _in_query(query)


def _in_values(values: Iterable[Expression], key: str = "") -> _Candidates:
    for value in values:
        match value:
            case tree.Constant():
                yield value, key
            case tree.ListOf(items) if all(isinstance(item, tree.Constant) for item in items):
                yield value, ""
            case tree.Call("range") | tree.Binary(_, tree.Call()):
                pass  # the planner reads these bounds, and the n of `length(path) + n`
            case tree.Call(name, [subject, _, *rest]) if name in _WITH_A_PLACE:
                yield from _in_values([subject, *rest])
            case tree.ListOf() | tree.MapOf() | tree.Call() | tree.Binary("+" | "-"):
                yield from _in_values(value.parts())
