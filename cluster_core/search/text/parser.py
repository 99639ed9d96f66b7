"""Parser of Lucene's classic query syntax.

::

    query  = clause { [ AND | OR ] clause }
    clause = [ + | - | NOT ] [ field : ] ( word | phrase | regex | range | "(" query ")" ) suffixes

As in Lucene, operators have no precedence: ``AND`` makes both of its neighbours required. A clause
without any word, such as a stop word, is left out.

tantivy's own parser reads another language: it has no ``||``, ``!``, fuzzy terms or wildcards.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple, NoReturn

from cluster_core.errors import InvalidRequest
from cluster_core.search.text import patterns
from cluster_core.search.text.analyzers import Analyzer
from cluster_core.search.text.entries import GAP
from cluster_core.search.text.query import (
    Boolean,
    Boost,
    Everything,
    Fuzzy,
    Node,
    Pattern,
    Phrase,
    Prefix,
    Term,
    TextQuery,
)

__all__ = ["escape_query", "parse_query"]

MAX_CHARACTERS: Final = 32_768
MAX_WORDS: Final = 1024
MAX_DEPTH: Final = 32
MAX_SCANS: Final = 64
"""The most wildcard, fuzzy, range and regular expression terms in a query."""
MAX_PATTERN_CHARACTERS: Final = 255
MAX_AUTOMATON_SIZE: Final = 2000
"""The most RE2 instructions for all patterns of a query."""

_SPECIAL: Final = r'\s!():^\[\]"{}~\\/'
_QUOTED: Final = r'"(?:\\.|[^"\\])*"'
_BOUND: Final = rf'{_QUOTED}|(?:\\.|[^\s\]}}"\\])+'
_RANGE: Final = re.compile(rf"[\[{{]\s*({_BOUND})\s+(?:TO\s+)?({_BOUND})\s*[\]}}]", re.DOTALL)
_TOKEN: Final = re.compile(
    rf"(?P<word>(?:\\.|[^{_SPECIAL}+-])(?:\\.|[^{_SPECIAL}])*|[+!-](?=\s))"
    rf"|(?P<phrase>{_QUOTED})"
    r"|(?P<regex>/(?:\\.|[^/\\])*/)"
    rf"|(?P<range>{_RANGE.pattern})"
    r"|(?P<suffix>[~^](?:[0-9]+(?:\.[0-9]+)?)?)"
    r"|(?P<symbol>[+!():-])"
    r"|(?P<error>\S)",
    re.DOTALL,
)
_CHARACTER: Final = re.compile(r"\\u[0-9a-fA-F]{4}|\\.|.", re.DOTALL)
_WILDCARD_PIECE: Final = re.compile(r"[*?]|(?:\\.|[^*?])+", re.DOTALL)
_OPERATORS: Final = {
    **dict.fromkeys(("AND", "&&"), "AND"),
    **dict.fromkeys(("OR", "||"), "OR"),
    "NOT": "-",
}
_WILDCARDS: Final = {"*": f"{patterns.ANY}*", "?": patterns.ANY}
_UNMATCHED: Final = {
    '"': "this quotation mark is not closed",
    "/": "this regular expression is not closed (write \\/ for a slash)",
    "\\": "a character must follow the backslash",
    **dict.fromkeys("[{", "a range has the form [a TO b] or {a TO b}"),
}


def escape_query(text: str) -> str:
    r"""Turn plain text into a query for any of its words. Nothing in it is read as syntax.

    >>> print(escape_query("NOT c++ (yet)"))
    \NOT\ c\+\+\ \(yet\)
    """
    return re.sub(rf"[{_SPECIAL}*?&|+-]|\b(?=(?:AND|OR|NOT)\b)[AON]", r"\\\g<0>", text.strip())


def parse_query(text: str, properties: Sequence[str], analyzers: Sequence[Analyzer]) -> TextQuery:
    """Parse a query for the fields of each analyzer. Raises InvalidRequest with a position."""
    if len(text) > MAX_CHARACTERS:
        raise InvalidRequest(f"A full-text query can have at most {MAX_CHARACTERS:,} characters.")
    try:
        return _Parser(text, properties, analyzers).parse()
    except InvalidRequest:
        if any(map(str.isalnum, text)):
            raise
        return TextQuery(Boolean([], [], []), [], 0, [])


class _Token(NamedTuple):
    kind: str
    text: str
    position: int


def _token(match: re.Match[str]) -> _Token:
    kind, text = match.lastgroup or "", match[0]
    if kind == "word":
        kind = _OPERATORS.get(text, kind)
    elif kind in ("symbol", "suffix"):
        kind = "-" if text == "!" else text[0]
    return _Token(kind, text, match.start())


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text
    pieces = (chr(int(c[-4:], 16)) if len(c) > 2 else c[-1] for c in _CHARACTER.findall(text))
    return "".join(pieces).encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def _any_of(nodes: list[Node]) -> Node:
    return nodes[0] if len(nodes) == 1 else Boolean([], nodes, [])


def _fail(token: _Token, reason: str) -> NoReturn:
    raise InvalidRequest(f"Invalid full-text query at position {token.position + 1}: {reason}.")


class _Parser:
    def __init__(self, text: str, properties: Sequence[str], analyzers: Sequence[Analyzer]) -> None:
        self._properties = properties
        self._leaves = [_Leaves(analyzer, len(properties)) for analyzer in analyzers]
        self._tokens = map(_token, _TOKEN.finditer(text))
        self._end = self._next = _Token("end", "", len(text))

    def parse(self) -> TextQuery:
        self._take()
        root = self._query(range(len(self._properties)), 0)
        if self._next.kind != "end":
            _fail(self._next, "this parenthesis was not opened")
        return TextQuery(
            root or Boolean([], [], []),
            [term for leaves in self._leaves for term in leaves.terms],
            sum(leaves.scans for leaves in self._leaves),
            [clause for leaves in self._leaves for clause in leaves.fuzzy],
        )

    def _take(self) -> _Token:
        token, self._next = self._next, next(self._tokens, self._end)
        if self._next.kind == "error":
            text = self._next.text
            _fail(self._next, _UNMATCHED.get(text, f"{text} needs a backslash before it"))
        return token

    def _query(self, fields: Sequence[int], depth: int) -> Node | None:
        clauses: dict[str, list[Node]] = {"+": [], "": [], "-": []}
        previous, conjunction = "+", ""
        while True:
            sign = self._take().kind if self._next.kind in ("+", "-") else ""
            node = self._clause(fields, depth)
            if conjunction == "AND":
                sign = sign or "+"
                if not previous:
                    previous = "+"
                    clauses["+"].append(clauses[""].pop())
            if node is not None:
                previous = sign
                clauses[sign].append(node)
            if self._next.kind in ("end", ")"):
                break
            conjunction = self._take().kind if self._next.kind in ("AND", "OR") else ""
        if clauses["+"] or clauses["-"]:
            return Boolean(clauses["+"], clauses[""], clauses["-"])
        return _any_of(clauses[""]) if clauses[""] else None

    def _clause(self, fields: Sequence[int], depth: int) -> Node | None:
        token = self._take()
        if token.kind == "word" and self._next.kind == ":":
            self._take()
            name, is_any = _unescape(token.text), token.text == "*"
            fields = [at for at, known in enumerate(self._properties) if is_any or known == name]
            token = self._take()
        node = self._group(token, fields, depth + 1) if token.kind == "(" else None
        suffixes: dict[str, _Token] = {}
        while self._next.kind in ("~", "^") and self._next.kind not in suffixes:
            suffix = self._take()
            suffixes[suffix.kind] = suffix
        if "~" in suffixes and token.kind in ("(", "range"):
            _fail(suffixes["~"], "~ can only follow a word or a phrase")
        if token.kind != "(":
            node = self._leaf(token, fields, suffixes["~"].text[1:] if "~" in suffixes else None)
        if "^" not in suffixes:
            return node
        if suffixes["^"].text == "^":
            _fail(suffixes["^"], "a number must follow ^")
        return node and Boost(node, min(max(float(suffixes["^"].text[1:]), 1e-9), 1e9))

    def _group(self, opening: _Token, fields: Sequence[int], depth: int) -> Node | None:
        if depth > MAX_DEPTH:
            _fail(opening, f"parentheses can be nested at most {MAX_DEPTH} deep")
        node = self._query(fields, depth)
        if self._take().kind != ")":
            _fail(opening, "this parenthesis is not closed")
        return node

    def _leaf(self, token: _Token, fields: Sequence[int], tilde: str | None) -> Node | None:
        """Build a clause without operators, which matches if it does for any analyzer."""
        primary, *others = self._leaves
        nodes = [primary.build(token, fields, tilde)]
        for secondary in others:
            with suppress(InvalidRequest):  # Only the primary analyzer decides what is valid.
                shifted = [field + len(self._properties) for field in fields]
                nodes.append(secondary.build(token, shifted, tilde))
        if len(found := [node for node in nodes if node is not None]) > 1:
            return Boolean([], found, [], takes_best=True)
        return found[0] if found else None


class _Leaves:
    """Builds the clauses without operators for one analyzer, within the limits of a query."""

    def __init__(self, analyzer: Analyzer, field_count: int) -> None:
        self.terms: list[Term] = []
        self.fuzzy: list[Fuzzy] = []
        self.scans = 0
        self._analyzer = analyzer
        self._field_count = field_count
        self._words = self._automaton_size = 0

    def build(self, token: _Token, fields: Sequence[int], tilde: str | None) -> Node | None:
        """``tilde`` is the text after the clause's ``~``, if any."""
        if token.kind == "phrase":
            return self._phrase(token, fields, int(min(float(tilde or 0), 1e9)))
        if token.kind == "range":
            return self._range(token, fields)
        if token.kind == "regex":
            return self._pattern(token, fields)
        if token.kind != "word":
            found = token.text or "the end of the query"
            _fail(token, f"expected a word, a phrase or a group, but found {found:.20}")
        bare = token._replace(text=self._analyzer.without_elision(token.text))
        if ("*" in token.text or "?" in token.text) and not _WILDCARDS.keys().isdisjoint(
            _CHARACTER.findall(token.text)
        ):
            return self._wildcard(bare, fields)
        if tilde is not None:
            return self._fuzzy(bare, fields, float(tilde or 2))
        counts: dict[str, int] = {}
        for word in self._analyzer.words(_unescape(token.text)):
            counts[word] = counts.get(word, 0) + 1
        counts.pop(GAP, None)
        self._count_words(token, len(counts))
        nodes: list[Node] = []
        for word, count in counts.items():
            terms = [Term(field, word) for field in fields]
            self.terms += terms
            nodes += terms if count == 1 else [Boost(term, count) for term in terms]
        return _any_of(nodes) if counts else None

    def _phrase(self, token: _Token, fields: Sequence[int], slop: int) -> Node | None:
        words = self._analyzer.words(_unescape(token.text[1:-1]))
        places = [at for at, word in enumerate(words) if word != GAP]
        self._count_words(token, len(places))
        if not places:
            return None
        offsets = [at - places[0] for at in places]
        nodes: list[Node] = []
        for field in fields:
            terms = [Term(field, words[at]) for at in places]
            self.terms += terms
            nodes.append(Phrase(terms, offsets, slop) if len(terms) > 1 else terms[0])
        return _any_of(nodes)

    def _fuzzy(self, token: _Token, fields: Sequence[int], distance: float) -> Node:
        self._count_scan(token)
        word = self._analyzer.normalize(_unescape(token.text))
        if 0 < distance < 1:  # The older form: a minimum similarity.
            distance = (1 - distance) * len(word)
        terms = [Term(field, word) for field in fields]
        self.terms += terms
        if not (edits := int(min(distance, 2))):
            return _any_of([*terms])
        clauses = [Fuzzy(field, word, edits) for field in fields]
        self.fuzzy += clauses
        return _any_of([*clauses])

    def _wildcard(self, token: _Token, fields: Sequence[int]) -> Node:
        if token.text == "*" and len(fields) == self._field_count:
            self._count_scan(token)
            return Everything()
        *start, last = _CHARACTER.findall(token.text)
        if not start or last != "*" or not _WILDCARDS.keys().isdisjoint(start):
            return self._pattern(token, fields)
        self._count_scan(token)
        prefix = self._analyzer.normalize(_unescape(token.text[:-1]))
        return _any_of([Prefix(field, prefix) for field in fields])

    def _pattern(self, token: _Token, fields: Sequence[int]) -> Node:
        self._count_scan(token)
        normalize = self._analyzer.normalize
        try:
            if token.kind == "regex":
                regex = patterns.translate_regex(token.text[1:-1], normalize)
            else:
                regex = "".join(
                    _WILDCARDS.get(piece) or patterns.literal(normalize(_unescape(piece)))
                    for piece in _WILDCARD_PIECE.findall(self._analyzer.visible(token.text))
                )
            accepts, size = patterns.compile_regex(regex)
        except ValueError as error:
            _fail(token, f"in this pattern, {error}")
        self._automaton_size += size
        if self._automaton_size > MAX_AUTOMATON_SIZE:
            _fail(token, "the wildcards and regular expressions are too complex")
        return _any_of([Pattern(field, accepts, regex) for field in fields])

    def _range(self, token: _Token, fields: Sequence[int]) -> Node:
        self._count_scan(token)
        bounds = _RANGE.findall(token.text)[0]
        if bounds[1] == "TO":
            _fail(token, _UNMATCHED["["])
        low, high = (
            None if b == "*" else self._analyzer.normalize(_unescape(b[1:-1] if b[0] == '"' else b))
            for b in bounds
        )
        excluded = (low if token.text[0] == "{" else None, high if token.text[-1] == "}" else None)

        def accepts(word: str) -> bool:
            return (low or "") <= word and (high is None or word <= high) and word not in excluded

        regex = patterns.range_regex(low, high)
        return _any_of([Pattern(field, accepts, regex) for field in fields])

    def _count_words(self, token: _Token, count: int) -> None:
        self._words += max(count, 1)
        if self._words > MAX_WORDS:
            _fail(token, f"a query can have at most {MAX_WORDS:,} words")

    def _count_scan(self, token: _Token) -> None:
        self.scans += 1
        if self.scans > MAX_SCANS:
            _fail(token, f"a query can have at most {MAX_SCANS} patterns and fuzzy words")
        if len(token.text) > MAX_PATTERN_CHARACTERS:
            _fail(
                token,
                f"a pattern or fuzzy word can have at most {MAX_PATTERN_CHARACTERS} characters",
            )
