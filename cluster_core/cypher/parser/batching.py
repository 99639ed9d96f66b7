"""Parser of the options of ``CALL { … } IN TRANSACTIONS``."""

from typing import Final

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.clauses import Batching
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.expressions import Constant
from cluster_core.cypher.parser.lexer import END, NUMBER, PARAMETER

__all__ = ["ROWS_PER_TRANSACTION", "batching_options"]

ROWS_PER_TRANSACTION: Final = 1000
"""The default batch size."""
_RETRY_S: Final = 30
"""The default duration of ``ON ERROR RETRY``."""


def batching_options(parser: ExpressionParser) -> Batching | None:
    """Parse ``IN TRANSACTIONS`` with its options, if it comes next."""
    if not parser.accept("IN"):
        return None
    batching = Batching(Constant(ROWS_PER_TRANSACTION), Constant(1))
    if is_concurrent := parser.key not in ("TRANSACTIONS", "TRANSACTION", END):
        batching.concurrency = None if parser.key == "CONCURRENT" else parser.expression()
        parser.expect("CONCURRENT")
    parser.expect("TRANSACTIONS")
    options = {"OF", "DISJOINT", "ON", "REPORT"}
    while parser.key in options:
        if parser.key == "DISJOINT" and not is_concurrent:
            message = "DISJOINT BY needs IN CONCURRENT TRANSACTIONS"
            raise parser.refusal(message, "InvalidClauseComposition")
        options.remove(parser.key)
        _option(parser, batching)
    if batching.status is not None and batching.on_error == "FAIL" and batching.retry_s is None:
        message = "REPORT STATUS needs ON ERROR CONTINUE, BREAK or RETRY"
        raise syntax_error("InvalidClauseComposition", message, batching.status.start)
    return batching


def _option(parser: ExpressionParser, batching: Batching) -> None:
    if parser.accept("OF"):
        batching.rows = parser.expression()
        if not parser.accept("ROW"):
            parser.expect("ROWS")
    elif parser.accept("DISJOINT"):
        parser.expect("BY")
        _disjoint_by(parser, batching)
    elif parser.accept("ON"):
        parser.expect("ERROR")
        _on_error(parser, batching)
    else:
        parser.expect("REPORT", "STATUS", "AS")
        batching.status = parser.variable()


def _disjoint_by(parser: ExpressionParser, batching: Batching) -> None:
    if parser.accept("AUTO"):
        batching.disjoint_by = "AUTO"
    elif parser.accept("("):
        batching.disjoint_by = parser.separated(parser.expression)
        parser.expect(")")
    elif not parser.accept("NONE"):
        raise parser.unexpected("`AUTO`, `NONE` or keys in parentheses")


def _on_error(parser: ExpressionParser, batching: Batching) -> None:
    if parser.accept("RETRY"):
        batching.retry_s = Constant(_RETRY_S)
        is_clause = parser.key == "FOR" and parser.keys[parser.position + 2] == "IN"
        if not is_clause and (parser.accept("FOR") or parser.key in (NUMBER, PARAMETER, "(", "-")):
            batching.retry_s = parser.expression()
            if not (parser.accept("SEC") or parser.accept("SECOND")):
                parser.expect("SECONDS")
        if not parser.accept("THEN"):
            return
    if parser.key not in ("CONTINUE", "BREAK", "FAIL"):
        raise parser.unexpected("`CONTINUE`, `BREAK` or `FAIL`")
    batching.on_error = parser.take().key
