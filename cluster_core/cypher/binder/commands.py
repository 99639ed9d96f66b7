"""Binding of ``SHOW`` and ``TERMINATE``: a procedure call, and a projection for its ``YIELD``."""

from __future__ import annotations

from dataclasses import replace

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.calls import bind_call
from cluster_core.cypher.binder.projections import bind_projection
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser.expressions import Variable
from cluster_core.cypher.procedures import SHOWN
from cluster_core.cypher.transaction_commands import TRANSACTION_COMMANDS

__all__ = ["bind_command"]


def bind_command(command: tree.Command, scope: Scope) -> tuple[list[bound_tree.Clause], Scope]:
    """Return the clauses and the next scope, which has the earlier and the yielded variables."""
    procedure = (SHOWN | TRANSACTION_COMMANDS)[command.subject]
    call = tree.CallProcedure(command.subject, command.arguments, [], None, start=command.start)
    bound = bind_call(call, scope, alone=True, procedure=procedure)
    # A column may have the name of an earlier variable, so that is kept under a hidden name.
    kept = [tree.Item(Variable(f"\0{name}"), name, True) for name in scope.own]
    hidden = {f"\0{name}": slot for name, slot in scope.own.items()}
    inner = Scope(scope.info, scope.own | hidden, scope.outer)
    for index, (name, kind) in enumerate(procedure.gives.items()):
        bound.yields.append((inner.shadow(Variable(name), kind), index))
    items = command.projection.items
    for item in items:
        column = item.expression
        if isinstance(column, Variable) and column.name not in procedure.gives:
            known = ", ".join(procedure.gives)
            message = f"{procedure.name} has no column `{column.name}`, only {known}"
            raise syntax_error("UndefinedVariable", message, column.start)
    if command.projection.everything:
        names = procedure.brief if procedure.brief and not command.has_yield else procedure.gives
        items = [*(tree.Item(Variable(name), name, True) for name in names), *items]
    chosen = replace(command.projection, everything=False, items=kept + items)
    projection, following = bind_projection(chosen, inner)
    return [bound, projection], following
