"""Binding of procedure calls: name resolution, arguments and ``YIELD``."""

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.expressions import bind, bind_condition
from cluster_core.cypher.binder.scopes import Scope, suggestion
from cluster_core.cypher.binder.type_inference import require
from cluster_core.cypher.errors import COMPILE_TIME, CypherError, syntax_error
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.notifications import Mistake
from cluster_core.cypher.parser.clauses import CallProcedure
from cluster_core.cypher.parser.expressions import Expression, Parameter, Variable
from cluster_core.cypher.parser.unsupported import advice_on
from cluster_core.cypher.procedures import GRAPH_FUNCTIONS, PROCEDURES, Procedure

__all__ = ["bind_call"]


def bind_call(
    call: CallProcedure, scope: Scope, *, alone: bool, procedure: Procedure | None = None
) -> bound_tree.CallProcedure:
    """A call that is ``alone`` is the whole statement, and may omit arguments and ``YIELD``."""
    if procedure is None:
        scope.info.procedures.append(procedure := _procedure(call))
        scope.info.calls.add(("execute_procedure", procedure.name))
    arguments = _arguments(call, procedure, scope, alone=alone)
    if call.yields == "*" and not alone:
        message = "YIELD * is only allowed in a standalone CALL: list the columns"
        raise syntax_error("UnexpectedSyntax", message, call.start)
    outputs = list(procedure.gives)
    wanted = [(name, Variable(name)) for name in outputs if alone]
    yields = []
    for name, variable in call.yields if isinstance(call.yields, list) else wanted:
        if name not in outputs:
            message = f"{procedure.name}() yields {', '.join(outputs) or 'nothing'}, not `{name}`"
            raise syntax_error("UndefinedVariable", message, variable.start)
        yields.append((scope.declare(variable, procedure.gives[name]), outputs.index(name)))
    where = None if call.where is None else bind_condition(call.where, scope)
    if procedure.in_transactions and (scope.info.depth or call.optional):
        message = f"{procedure.name}() commits batches, so it cannot be optional or in a subquery"
        raise syntax_error("InvalidClauseComposition", message, call.start)
    if call.optional and not outputs:
        scope.info.mistakes.append(Mistake(call.start, "optional procedure", procedure.name))
    scope.info.privileges = procedure.privileges.union(scope.info.privileges or ())
    scope.info.graphs += procedure.scans_graph
    scope.info.has_guards |= procedure.is_guard
    scope.info.reads_files |= procedure.reads_files
    scope.info.writes += procedure.writes
    scope.info.merges |= procedure.writes
    scope.info.writes_in_transactions += procedure.in_transactions
    return bound_tree.CallProcedure(procedure, arguments, yields, where, call.optional)


def _procedure(call: CallProcedure) -> Procedure:
    if call.name not in PROCEDURES:
        hint = advice_on(call.name) or suggestion(call.name, list(PROCEDURES))
        if call.name.lower() in FUNCTIONS.keys() | GRAPH_FUNCTIONS.keys():
            hint = ": it is a function, so use it in an expression, as after RETURN"
        message = f"there is no procedure {call.name}(){hint}"
        raise CypherError(
            "ProcedureError", "ProcedureNotFound", message, phase=COMPILE_TIME, offset=call.start
        ).worded(
            f"There is no procedure with the name `{call.name:.256}` registered for this database "
            "instance"
        )
    return PROCEDURES[call.name]


def _arguments(
    call: CallProcedure, procedure: Procedure, scope: Scope, *, alone: bool
) -> list[Expression]:
    given, needed = (
        call.arguments,
        list(procedure.takes)[: len(procedure.takes) - procedure.optional],
    )
    if given is None:
        if needed and not alone:
            message = "a procedure call within a query needs its arguments in parentheses"
            raise syntax_error("InvalidArgumentPassingMode", message, call.start)
        given = [Parameter(name, start=call.start) for name in needed]
    if not len(needed) <= len(given) <= len(procedure.takes):
        least, most = len(needed), len(procedure.takes)
        count = str(most) if least == most else f"{least} to {most}"
        names = ", ".join(procedure.takes)
        message = f"{procedure.name}({names}) takes {count} argument(s), not {len(given)}"
        raise syntax_error("InvalidNumberOfArguments", message, call.start)
    return [
        require(bind(argument, scope), kind, scope.info, f"{procedure.name}()")
        for argument, kind in zip(given, procedure.accepted, strict=False)
    ]
