"""Rewrites a writing statement with ``CALL { … } IN TRANSACTIONS``, to suggest it in an error."""

from typing import Final

from cluster_core.cypher.binder.queries import bind_statement
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser.lexer import END, tokens_of
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.prepared.offloading import LONG_CHARACTERS

__all__ = ["batched_form"]

_WRITING: Final = (tree.Create, tree.Merge, tree.Update, tree.Delete, tree.Foreach)


def batched_form(text: str) -> str | None:
    """Return the valid statement ``text`` with its updating clauses in a batched subquery.

    Returns None unless they follow a source of rows and each other directly, since a clause
    between them may need all rows.
    """
    query = parse(text).body if len(text) <= LONG_CHARACTERS else None
    if not isinstance(query, tree.Query) or len(query.branches) > 1:
        return None
    (clauses,) = query.branches
    writing = [at for at, clause in enumerate(clauses) if isinstance(clause, _WRITING)]
    if not writing or writing[0] == 0 or writing[-1] - writing[0] >= len(writing):
        return None
    rest = clauses[writing[-1] + 1 :]
    begin, end = clauses[writing[0]].start, rest[0].start if rest else len(text)
    tokens = [one for one in tokens_of(text[:end]) if one.key not in (END, ";")]
    head, body, tail = text[:begin], text[begin : tokens[-1].end], text[end:]

    def form(returned: list[str]) -> str:
        ending = f" RETURN {', '.join(returned)}" if returned else ""
        return f"{head}CALL (*) {{ {body}{ending} }} IN TRANSACTIONS {tail}".rstrip()

    try:
        if _is_valid(form([])):
            return form([])
        declared = _variables(f"{head}{body}")
        created = form(sorted(declared - _variables(head)))
    except CypherError:
        return None
    return created if _is_valid(created) else None


def _columns(text: str) -> set[str]:
    query = parse(text).body
    assert isinstance(query, tree.Query)
    return set(bind_statement(query)[0].columns)


def _variables(clauses: str) -> set[str]:
    return _columns(f"{clauses} RETURN *")


def _is_valid(text: str) -> bool:
    try:
        _columns(text)
    except CypherError:
        return False
    return True
