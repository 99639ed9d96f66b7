"""Statement parser: the clauses of queries, and schema commands.

The grammar is openCypher's, plus common Neo4j extensions: ``FOREACH``, subqueries, label
expressions, indexes and constraints.
"""

from collections import Counter
from collections.abc import Callable
from typing import Final, Literal

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser.administration import administration_command, shown_administration
from cluster_core.cypher.parser.annotations import skip_annotations
from cluster_core.cypher.parser.batching import batching_options
from cluster_core.cypher.parser.clauses import Change, Clause, Statement
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.expressions import (
    Constant,
    Expression,
    HasDynamicLabels,
    HasLabels,
    ListOf,
    MapProjection,
    Property,
    Subscript,
    Variable,
)
from cluster_core.cypher.parser.lexer import END, STRING, TOKENS_MAX
from cluster_core.cypher.parser.preamble import preamble, use_clause
from cluster_core.cypher.parser.query_parser import QueryParser
from cluster_core.cypher.parser.schema_parser import schema_command, shown, shown_schema
from cluster_core.cypher.parser.search_clause import search_clause
from cluster_core.cypher.parser.token_stream import SUBQUERY_NESTING, TokenStream

__all__ = ["parse", "parse_expression"]

_ORIGINS: Final = {("ALL",): None, ("BUILT", "IN"): True, ("USER", "DEFINED"): False}


def parse(text: str, tokens_max: int = TOKENS_MAX) -> Statement:
    """Parse a statement. Raises a CypherError with its offset, or TooLarge."""
    return _Parser(text, tokens_max).statement()


def parse_expression(text: str) -> Expression:
    """Parse a text that is one expression. Raises like :func:`parse`."""
    parser = _Parser(text, TOKENS_MAX)
    expression = parser.expression()
    if parser.key != END:
        raise parser.unexpected("an operator or the end")
    return expression


class _Parser(QueryParser):
    def statement(self) -> Statement:
        mode, version, runtime_start = preamble(self)
        skip_annotations(self)
        self._use = use_clause(self)
        skip_annotations(self)
        body = administration_command(self) or schema_command(self) or self.query()
        if isinstance(body, tree.Query):
            body.version = version
        if self.accept(";") and self.key != END:
            error = self.refusal("send one statement at a time")
            raise error.worded("Expected exactly one statement per query")
        if self.key != END:
            raise self.unexpected("a clause or the end")
        return Statement(body, mode, self._use, self._inner_use, runtime_start)

    def _clauses(self) -> list[Clause]:
        clauses: list[Clause] = []
        while True:
            is_annotated = skip_annotations(self)
            if (read := _CLAUSES.get(self.key)) is None:
                break
            start = self.token.start
            clauses.append(self.placed(read(self), start))
            if len(clauses) == 1 and isinstance(clauses[0], tree.Projection):
                self._inner_use_clause()  # it may follow the importing WITH of a subquery
        if is_annotated or not clauses:
            raise self.unexpected("a clause, such as MATCH, CREATE or RETURN")
        return clauses

    def _optional(self) -> Clause:
        self.take()
        if self.key not in ("MATCH", "CALL"):
            raise self.unexpected("`MATCH` or `CALL`")
        clause = self._match() if self.key == "MATCH" else self._call_clause()
        clause.optional = True
        return clause

    def _match(self) -> tree.Match:
        self.take()
        patterns, hints, search = self.paths(), _hints(self), search_clause(self)
        where = self.where()
        return tree.Match(patterns, where, hints=hints, search=search or search_clause(self))

    def _for(self) -> Clause:
        self.take()
        variable, source = self.iteration()
        return tree.Unwind(source, variable)

    def _let(self) -> Clause:
        self.take()
        return tree.Let(self.separated(self._definition))

    def _definition(self) -> tuple[Variable, Expression]:
        variable = self.variable()
        self.expect("=")
        return variable, self.expression()

    def _filter(self) -> Clause:
        self.take()
        if self.token.text not in self.variables:
            self.accept("WHERE")
        return tree.Filter(self.expression())

    def _unwind(self) -> Clause:
        self.take()
        source = self.expression()
        self.expect("AS")
        return tree.Unwind(source, self.variable())

    def _projection_clause(self) -> tree.Projection:
        final = self.take().key == "RETURN"
        distinct = self.accept("DISTINCT")
        is_quantifier = self.sees("ALL", "(") and self.keys[self.position + 3] == "IN"
        if not (distinct or is_quantifier or self.token.text in self.variables):
            self.accept("ALL")
        everything = self.accept("*")
        items = self.separated(self._item) if not everything or self.accept(",") else []
        _name_map_projections(items, keeps_variables=final and everything)
        keys, (order, skip, limit) = self._group_by(items), self._order_and_limits()
        where = None if final else self.where()
        return tree.Projection(final, distinct, everything, items, order, skip, limit, where, keys)

    def _group_by(self, items: list[tree.Item]) -> list[Expression] | None:
        if not self.accept("GROUP", "BY"):
            return None
        if self.token.text not in self.variables and self.accept("ALL"):
            return None
        columns = {item.name: item.expression for item in items}
        keys = [] if self.accept("(", ")") else self.separated(self.expression)
        return [columns.get(key.name, key) if isinstance(key, Variable) else key for key in keys]

    def _order_and_limits(self) -> tuple[list[tree.SortKey], Expression | None, Expression | None]:
        order = []
        if self.accept("ORDER"):
            self.expect("BY")
            order = self.separated(self._sort_key)
        skip = self.expression() if self.accept("SKIP") or self.accept("OFFSET") else None
        return order, skip, self.expression() if self.accept("LIMIT") else None

    def _ordering_clause(self) -> Clause:
        """``ORDER BY``, ``SKIP`` and ``LIMIT`` by themselves are read as those of ``WITH *``."""
        return tree.Projection(False, False, True, [], *self._order_and_limits(), None)

    def _item(self) -> tree.Item:
        expression = self.expression()
        if self.accept("AS"):
            alias = self.variable()
            item = tree.Item(expression, alias.name, True, alias_start=alias.start)
        elif isinstance(expression, Variable):
            item = tree.Item(expression, expression.name, True)
        else:
            item = tree.Item(expression, self.text[expression.start : expression.end], False)
        return self.placed(item, expression.start)

    def _sort_key(self) -> tree.SortKey:
        expression = self.expression()
        descending = self.key in ("DESC", "DESCENDING")
        if descending or self.key in ("ASC", "ASCENDING"):
            self.take()
        return tree.SortKey(expression, descending)

    def _finish(self) -> Clause:
        self.take()
        return tree.Finish()

    def _create(self) -> Clause:
        self.take()
        return tree.Create(self.separated(self.path))

    def _merge(self) -> Clause:
        self.take()
        merge = tree.Merge(self.path(), [], [])
        while self.accept("ON"):
            if self.key not in ("CREATE", "MATCH"):
                raise self.unexpected("`CREATE` or `MATCH`")
            changes = merge.on_create if self.take().key == "CREATE" else merge.on_match
            self.expect("SET")
            changes += self.separated(self._setting)
        return merge

    def _update(self) -> Clause:
        read = self._setting if self.take().key == "SET" else self._removal
        return tree.Update(self.separated(read))

    def _setting(self) -> Change:
        target = self.postfixed()
        if isinstance(target, HasLabels | HasDynamicLabels):
            return _labelling(target, present=True)
        if isinstance(target, Variable) and self.key in ("=", "+="):
            replace = self.take().key == "="
            return tree.SetProperties(target, self.expression(), replace)
        self.expect("=")
        return _assignment(target, self.expression())

    def _removal(self) -> Change:
        target = self.postfixed()
        if isinstance(target, HasLabels | HasDynamicLabels):
            return _labelling(target, present=False)
        return _assignment(target, Constant(None))

    def _delete(self) -> Clause:
        detach = self.accept("DETACH")
        if not detach:
            self.accept("NODETACH")
        self.expect("DELETE")
        return tree.Delete(self.separated(self.expression), detach)

    def _foreach(self) -> Clause:
        self.take()
        self.expect("(")
        self.descend(SUBQUERY_NESTING)
        variable, source = self.iteration()
        self.expect("|")
        self._inner_use_clause()
        clauses = self._clauses()
        self.depth -= SUBQUERY_NESTING
        self.expect(")")
        return tree.Foreach(variable, source, clauses)

    def _call_clause(self) -> tree.CallSubquery | tree.CallProcedure:
        self.take()
        return self._call_subquery() if self.key in ("(", "{") else self._call_procedure()

    def _call_subquery(self) -> tree.CallSubquery:
        imports: list[Variable] | Literal["*"] | None = None
        if self.accept("("):
            imports = "*" if self.accept("*", ")") else self.until(")", self.variable)
        self.expect("{")
        self.descend(SUBQUERY_NESTING)
        query = self.query()
        self.depth -= SUBQUERY_NESTING
        self.expect("}")
        return tree.CallSubquery(query, imports, False, batching_options(self))

    def _call_procedure(self) -> tree.CallProcedure:
        name = ".".join(self.separated(lambda: self.name("the name of a procedure"), "."))
        arguments = self.until(")", self.expression) if self.accept("(") else None
        if not self.accept("YIELD"):
            return tree.CallProcedure(name, arguments, None, None)
        if self.accept("*"):
            return tree.CallProcedure(name, arguments, "*", None)
        return tree.CallProcedure(name, arguments, self.separated(self._yielded), self.where())

    def _yielded(self) -> tuple[str, Variable]:
        field = self.variable()
        return field.name, self.variable() if self.accept("AS") else field

    def _show(self) -> Clause:
        self.take()
        if listing := shown_schema(self) or _shown_routines(self) or shown_administration(self):
            return self._command(*listing)
        subject = shown(self)
        has_ids = subject in ("transactions", "settings") and self.key not in _AFTER_SUBJECT
        return self._command(subject, [self._transaction_ids()] if has_ids else [])

    def _terminate(self) -> Clause:
        self.take()
        if not self.accept("TRANSACTION"):
            self.expect("TRANSACTIONS")
        ids = self._transaction_ids()
        if self.key == "WHERE":
            raise self.refusal(
                "WHERE needs YIELD here; it filters the output, not the transactions"
            )
        return self._command("terminate", [ids])

    def _transaction_ids(self) -> Expression:
        ids = self.separated(self.expression)
        return ids[0] if len(ids) == 1 else self.placed(ListOf(ids), ids[0].start)

    def _command(self, subject: str, arguments: list[Expression]) -> Clause:
        start, has_yield = self.token.start, self.key == "YIELD"
        if has_yield:
            chosen = self._projection_clause()
        else:
            chosen = tree.Projection(False, False, True, [], [], None, None, self.where())
        return tree.Command(subject, arguments, self.placed(chosen, start), has_yield)


def _name_map_projections(items: list[tree.Item], *, keeps_variables: bool) -> None:
    """Name the column of ``n {…}`` after ``n``, unless another column could have that name."""
    subjects = [
        (item, item.expression.subject.name)
        for item in items
        if isinstance(item.expression, MapProjection)
        and isinstance(item.expression.subject, Variable)
        and not (item.named or keeps_variables)
    ]
    claims = Counter([*(item.name for item in items), *(name for _, name in subjects)])
    for item, name in subjects:
        if claims[name] == 1:
            item.name, item.named, item.is_implicit = name, True, True


def _labelling(target: HasLabels | HasDynamicLabels, *, present: bool) -> Change:
    if (listed := target.labels.listed()) is None:
        raise syntax_error("UnexpectedSyntax", "name the labels, as in n:A:B", target.start)
    dynamic = target.values if isinstance(target, HasDynamicLabels) else []
    return tree.SetLabels(target.subject, listed[0], present, dynamic)


def _assignment(target: Expression, value: Expression) -> Change:
    if isinstance(target, Property):
        return tree.SetProperty(target.subject, Constant(target.key), value)
    if isinstance(target, Subscript):
        return tree.SetProperty(target.subject, target.index, value)
    message = "expected a property, as n.name, or labels, as n:Person"
    raise syntax_error("UnexpectedSyntax", message, target.start)


def _hints(stream: TokenStream) -> tuple[tree.Hint, ...]:
    hints = []
    while stream.key == "USING":
        start = stream.take().start
        hints.append(stream.placed(_hint(stream), start))
    return tuple(hints)


def _hint(stream: TokenStream) -> tree.Hint:
    if stream.accept("JOIN"):
        stream.expect("ON")
        return tree.Hint("join", stream.separated(stream.variable))
    is_scan = stream.accept("SCAN")
    if not is_scan:
        if stream.key in ("RANGE", "TEXT", "POINT"):
            stream.take()
        if not stream.accept("INDEX"):
            raise stream.unexpected("`INDEX`, `SCAN` or `JOIN`")
        if not stream.sees("SEEK", ":"):  # which would be a variable
            stream.accept("SEEK")
    variable = stream.variable()
    stream.expect(":")
    label = stream.name("a label or a type")
    if is_scan:
        return tree.Hint("scan", [variable], label)
    stream.expect("(")
    properties = stream.separated(lambda: stream.name("the name of a property"))
    stream.expect(")")
    return tree.Hint("index", [variable], label, tuple(properties))


def _load_csv(parser: ExpressionParser) -> tree.LoadCsv:
    parser.expect("LOAD", "CSV")
    if has_headers := parser.accept("WITH"):
        parser.expect("HEADERS")
    parser.expect("FROM")
    url = parser.expression()
    parser.expect("AS")
    variable = parser.variable()
    delimiter = _delimiter(parser) if parser.accept("FIELDTERMINATOR") else ","
    return tree.LoadCsv(url, variable, has_headers, delimiter)


def _delimiter(parser: ExpressionParser) -> str:
    if parser.key != STRING:
        raise parser.unexpected("a string, such as ';'")
    if len(text := parser.token.text) != 1 or text in '"\r\n':
        raise parser.refusal("FIELDTERMINATOR must be one character, and no quote or line break")
    return parser.take().text


def _shown_routines(parser: TokenStream) -> tuple[str, list[Expression]] | None:
    """Return the subject and the arguments of its procedure, or None without consuming a token."""
    start = parser.position
    is_built_in = next((it for words, it in _ORIGINS.items() if parser.accept(*words)), None)
    if parser.accept("FUNCTION") or parser.accept("FUNCTIONS"):
        return "functions", [Constant(is_built_in), *_executable_by(parser)]
    if is_built_in is not None:
        raise parser.unexpected("`FUNCTIONS`")
    if parser.accept("PROCEDURE") or parser.accept("PROCEDURES"):
        return "procedures", _executable_by(parser)
    parser.position = start
    return None


def _executable_by(parser: TokenStream) -> list[Expression]:
    """Return no argument without this filter, and null for the current user."""
    if not parser.accept("EXECUTABLE"):
        return []
    if parser.accept("BY", "CURRENT", "USER") or not parser.accept("BY"):
        return [Constant(None)]
    return [Constant(parser.name("the name of a user or an API key"))]


_CLAUSES: Final[dict[str, Callable[[_Parser], Clause]]] = {
    "MATCH": _Parser._match,
    "OPTIONAL": _Parser._optional,
    "UNWIND": _Parser._unwind,
    "FOR": _Parser._for,
    "LET": _Parser._let,
    "FILTER": _Parser._filter,
    "LOAD": _load_csv,
    "WITH": _Parser._projection_clause,
    "RETURN": _Parser._projection_clause,
    **dict.fromkeys(("ORDER", "SKIP", "OFFSET", "LIMIT"), _Parser._ordering_clause),
    "FINISH": _Parser._finish,
    "CREATE": _Parser._create,
    "INSERT": _Parser._create,
    "MERGE": _Parser._merge,
    "SET": _Parser._update,
    "REMOVE": _Parser._update,
    "DELETE": _Parser._delete,
    "DETACH": _Parser._delete,
    "NODETACH": _Parser._delete,
    "FOREACH": _Parser._foreach,
    "CALL": _Parser._call_clause,
    "SHOW": _Parser._show,
    "TERMINATE": _Parser._terminate,
}
_AFTER_SUBJECT: Final = {END, ";", "@", "YIELD", "WHERE", *_CLAUSES} - {"FOR", "LET", "FILTER"}
"""After ``SHOW TRANSACTIONS``, any other word is a variable with the ids."""
