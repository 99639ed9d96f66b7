"""Parser of composed queries: ``NEXT``, ``WHEN``, ``UNION`` and braces, from loose to tight."""

from abc import abstractmethod

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.annotations import skip_annotations
from cluster_core.cypher.parser.clauses import Clause, Part, Projection, Query, When
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.preamble import use_clause
from cluster_core.cypher.parser.token_stream import SUBQUERY_NESTING

__all__ = ["QueryParser"]


class QueryParser(ExpressionParser):
    _use: str | None = None
    _inner_use: str | None = None

    @abstractmethod
    def _clauses(self) -> list[Clause]: ...

    def _inner_use_clause(self) -> None:
        start = self.token.start
        if (name := use_clause(self)) is not None:
            if name != (self._use or self._inner_use or name):
                raise syntax_error(
                    "UnsupportedFeature", "a statement can use only one database", start
                )
            self._inner_use = name

    def query(self) -> Query:
        start = self.token.start
        *earlier, last = self.separated(self._conditional, "NEXT")
        if not earlier:
            return last
        queries = [*(_named(query, "before NEXT") for query in earlier), last]
        parts: list[Clause] = [Part(query, start=query.start, end=query.end) for query in queries]
        return self.placed(Query([parts]), start)

    def _conditional(self) -> Query:
        skip_annotations(self)
        if self.key != "WHEN":
            return self._union()
        start, when = self.token.start, When([], [])
        self.descend(2 * SUBQUERY_NESTING)
        while self.accept("WHEN"):
            when.conditions.append(self.expression())
            self.expect("THEN")
            when.queries.append(self._arm())
        if self.accept("ELSE"):
            when.queries.append(self._arm())
        self.depth -= 2 * SUBQUERY_NESTING
        if self.key == "UNION":
            raise self.refusal("put braces around a UNION within WHEN, or a WHEN within UNION")
        return self.placed(Query([[self.placed(when, start)]]), start)

    def _arm(self) -> Query:
        start = self.token.start
        return _named(self.placed(Query([self._branch()]), start), "in WHEN")

    def _union(self) -> Query:
        start = self.token.start
        query = Query([self._branch()])
        while self.accept("UNION"):
            distinct = self.accept("DISTINCT") or not self.accept("ALL")
            if len(query.branches) > 1 and distinct != query.distinct:
                message = "UNION and UNION ALL cannot be mixed: put one of them in braces"
                raise self.refusal(message, "InvalidClauseComposition")
            query.distinct = distinct
            query.branches.append(self._branch())
        return self.placed(query, start)

    def _branch(self) -> list[Clause]:
        skip_annotations(self)
        self._inner_use_clause()
        start = self.token.start
        if not self.accept("{"):
            return self._clauses()
        self.descend(SUBQUERY_NESTING)
        query = _named(self.query(), "in braces")
        self.depth -= SUBQUERY_NESTING
        self.expect("}")
        return [self.placed(Part(query), start)]


def _named(query: Query, place: str) -> Query:
    """Require that the columns of ``query`` have names."""
    for *_, last in query.branches:
        for item in last.items if isinstance(last, Projection) else ():
            if not item.named:
                message = f"a column {place} needs a name: add AS …"
                raise syntax_error("NoExpressionAlias", message, item.start)
    return query
