"""Parser of the ``LOAD CSV`` clause."""

from __future__ import annotations

from cluster_core.cypher.parser.clauses import LoadCsv
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.lexer import STRING

__all__ = ["load_csv"]


def load_csv(parser: ExpressionParser) -> LoadCsv:
    parser.expect("LOAD", "CSV")
    if has_headers := parser.accept("WITH"):
        parser.expect("HEADERS")
    parser.expect("FROM")
    url = parser.expression()
    parser.expect("AS")
    variable = parser.variable()
    delimiter = _delimiter(parser) if parser.accept("FIELDTERMINATOR") else ","
    return LoadCsv(url, variable, has_headers, delimiter)


def _delimiter(parser: ExpressionParser) -> str:
    if parser.key != STRING:
        raise parser.unexpected("a string, such as ';'")
    if len(text := parser.token.text) != 1 or text in '"\r\n':
        raise parser.refusal("FIELDTERMINATOR must be one character, and no quote or line break")
    return parser.take().text
