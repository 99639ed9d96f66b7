"""Binding of expressions: resolves variables to slots, and checks calls and operand types."""

from collections.abc import Callable, Mapping
from dataclasses import replace

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.bound_tree import Nested
from cluster_core.cypher.binder.ids import bind_case_test, bind_comparison, is_id
from cluster_core.cypher.binder.scopes import Scope, suggestion
from cluster_core.cypher.binder.type_inference import check_operands, item_kind, require
from cluster_core.cypher.binder.versions import in_version
from cluster_core.cypher.errors import argument_error, syntax_error
from cluster_core.cypher.functions import ALIASES, FUNCTIONS, Signature
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.clauses import Subquery
from cluster_core.cypher.parser.expressions import Call, Expression, Slot, Variable
from cluster_core.cypher.parser.token_stream import NESTING_MAX, too_deep
from cluster_core.cypher.parser.unsupported import advice_on
from cluster_core.cypher.procedures import GRAPH_FUNCTIONS, PROCEDURES, Procedure
from cluster_core.cypher.procedures.registry import ALL_AGGREGATES, is_user_defined
from cluster_core.cypher.procedures.signatures import ProceduralAggregate
from cluster_core.cypher.values import Kind

__all__ = [
    "bind",
    "bind_condition",
    "conjuncts",
    "has_guard",
    "is_aggregate",
    "is_random",
    "slots_of",
    "substituted",
]

Lift = Callable[[Call], Expression]
"""Receives each aggregate call and returns its replacement. Without one, aggregates are errors."""


def bind(expression: Expression, scope: Scope, lift: Lift | None = None) -> Expression:
    info = scope.info
    info.depth += 1
    if info.depth > NESTING_MAX:
        raise too_deep(expression.start)
    bound = _bound(expression, scope, lift)
    info.depth -= 1
    return bound


def bind_condition(expression: Expression, scope: Scope, lift: Lift | None = None) -> Expression:
    """Bind a boolean expression. Only in this position is a bare pattern allowed."""
    if isinstance(expression, expressions.PatternPredicate):
        return scope.info.nested(expression, scope)
    return require(bind(expression, scope, lift), Kind.BOOLEAN, scope.info, "a condition")


def _bound(expression: Expression, scope: Scope, lift: Lift | None) -> Expression:
    match expression:
        case expressions.Constant() | expressions.ListOf() if expression.lifted is not None:
            return _bound(expression.lifted, scope, lift)
        case expressions.Constant():
            return expression
        case Variable():
            return scope.use(expression)
        case expressions.Parameter():
            scope.info.parameters.setdefault(expression.name, expression.start)
            return expression
        case expressions.Connective() | expressions.Unary("NOT"):
            return expression.rebuilt(lambda part: bind_condition(part, scope, lift))
        case Call():
            return _call(expression, scope, lift)
        case expressions.Case(None):
            conditions = set(map(id, expression.conditions))
            return expression.rebuilt(
                lambda it: (bind_condition if id(it) in conditions else bind)(it, scope, lift)
            )
        case expressions.Comprehension() | expressions.Quantifier() | expressions.Reduce():
            return _loop(expression, scope, lift)
        case Subquery() | expressions.PatternComprehension() | expressions.ShortestPath():
            return scope.info.nested(expression, scope)
        case expressions.PatternPredicate():
            message = "a pattern is not a value: write EXISTS { … }, COUNT { … } or [pattern | …]"
            raise syntax_error("UnexpectedSyntax", message, expression.start)
    bound = expression.rebuilt(lambda part: bind(part, scope, lift))
    check_operands(bound, scope.info)
    match bound:
        case expressions.Binary():
            bound = bind_comparison(bound, scope.info.id_aliases)
        case expressions.Case(subject) if subject and is_id(subject, scope.info.id_aliases):
            bound.conditions = list(map(bind_case_test, bound.conditions))
    return bound


def _call(call: Call, scope: Scope, lift: Lift | None) -> Expression:
    if call.name in ALIASES:
        call = replace(call, name=ALIASES[call.name])
    if is_user_defined(call.name):
        scope.info.calls.add(("execute_function", call.name))
    if call.name in ALL_AGGREGATES:
        return _aggregate(call, scope, lift)
    if call.name in GRAPH_FUNCTIONS and not call.distinct:
        return _as_subquery(call, GRAPH_FUNCTIONS[call.name], scope, lift)
    function = FUNCTIONS.get(call.name)
    if function is None:
        known = [*FUNCTIONS, *ALL_AGGREGATES, *GRAPH_FUNCTIONS]
        hint = advice_on(call.name) or suggestion(call.name, known)
        if call.name in map(str.lower, PROCEDURES):
            hint = ": it is a procedure, so use CALL … YIELD"
        message = f"there is no function {call.name}(){hint}"
        error = syntax_error("UnknownFunction", message, call.start)
        raise error.worded(f"Unknown function '{call.spelling:.256}'")
    if call.distinct:
        message = f"DISTINCT needs an aggregate function, and {function.name}() is not one"
        raise syntax_error("InvalidAggregation", message, call.start)
    if not call.arguments and (slot := scope.info.csv_slots.get(call.name)) is not None:
        scope.info.uses.append(slot)
        return Slot(slot, start=call.start, end=call.end)
    scope.info.has_guards |= function.is_guard
    scope.info.builds_vector_or_uuid |= function.gives in (Kind.VECTOR, Kind.UUID)
    return in_version(_with_arguments(call, function, scope, lift), scope.info)


def _as_subquery(call: Call, procedure: Procedure, scope: Scope, lift: Lift | None) -> Expression:
    """Bind a function that waits for the store as a subquery that calls its procedure."""
    info, signature = scope.info, procedure.as_function
    arguments = _with_arguments(call, signature, scope, lift).arguments
    info.graphs += 1
    info.privileges = procedure.privileges.union(info.privileges or ())
    info.has_guards |= procedure.is_guard
    slot = info.slot(signature.gives)
    clause = bound_tree.CallProcedure(procedure, arguments, [(slot, 0)], None, False)
    query = bound_tree.Query([[clause]], False, {"value": slot}, False)
    imports: list[Expression] = list(map(Slot, sorted(set().union(*map(slots_of, arguments)))))
    return bound_tree.Nested("FIRST", query, imports, start=call.start, end=call.end)


def _aggregate(call: Call, scope: Scope, lift: Lift | None) -> Expression:
    if lift is None:
        message = f"{call.name}() is not allowed here: compute it in a preceding WITH"
        raise syntax_error("InvalidAggregation", message, call.start)
    if call.name == "count" and not call.arguments and not call.distinct:
        return lift(call)
    if isinstance(function := ALL_AGGREGATES[call.name], ProceduralAggregate):
        scope.info.privileges = {"access", "read"}.union(scope.info.privileges or ())
        if call.distinct:
            message = f"{function.name}() takes no DISTINCT: use it in a preceding WITH"
            raise syntax_error("InvalidAggregation", message, call.start)
    bound = _with_arguments(call, function, scope, _refuse_inner)
    built_in = (it for it in bound.walk() if isinstance(it, Call) and "." not in it.name)
    if any(it.name in FUNCTIONS and FUNCTIONS[it.name].random for it in built_in):  # as in Neo4j
        message = "an aggregate's argument cannot be random: compute it in a preceding WITH"
        raise syntax_error("NonConstantExpression", message, call.start)
    return lift(bound)


def _refuse_inner(call: Call) -> Expression:
    raise syntax_error("NestedAggregation", "an aggregate cannot be inside another", call.start)


def _with_arguments(call: Call, signature: Signature, scope: Scope, lift: Lift | None) -> Call:
    if not signature.accepts_count(len(call.arguments)):
        most = len(signature.takes)
        least = most - signature.optional
        count = f"{least} or more" if signature.variadic else f"{least} to {most}"
        count = str(most) if least == most and not signature.variadic else count
        message = f"{signature.name}() takes {count} argument(s), not {len(call.arguments)}"
        raise syntax_error("InvalidNumberOfArguments", message, call.start)
    bound = call.rebuilt(lambda argument: bind(argument, scope, lift))
    for index, argument in enumerate(bound.arguments):
        wanted = signature.kind_at(index)
        wanted |= Kind.INTEGER if wanted & Kind.FLOAT else wanted
        require(argument, wanted, scope.info, f"{signature.name}()")
        if call.name == "range" and _is_float_literal(argument):  # the TCK names this error
            raise argument_error("range() takes integers", "InvalidArgumentType").at(argument.start)
    return bound


def _is_float_literal(expression: Expression) -> bool:
    return isinstance(expression, expressions.Constant) and type(expression.value) is float


def _loop(
    loop: expressions.Comprehension | expressions.Quantifier | expressions.Reduce,
    scope: Scope,
    lift: Lift | None,
) -> Expression:
    source = require(bind(loop.source, scope, lift), Kind.LIST, scope.info, "IN")
    inner = scope.inner()
    loop = replace(
        loop,
        source=source,
        variable=_local(loop.variable, item_kind(source, scope.info), inner),
    )
    if isinstance(loop, expressions.Reduce):
        loop.initial = bind(loop.initial, scope, lift)
        loop.accumulator = _local(loop.accumulator, Kind.ANY, inner)
        loop.step = bind(loop.step, inner)
        return loop
    if loop.condition is not None:
        loop.condition = bind_condition(loop.condition, inner)
    if isinstance(loop, expressions.Comprehension) and loop.result is not None:
        loop.result = bind(loop.result, inner)
    return loop


def _local(variable: Expression, kind: Kind, scope: Scope) -> Slot:
    assert isinstance(variable, Variable)
    return Slot(scope.shadow(variable, kind), start=variable.start, end=variable.end)


def is_aggregate(expression: Expression) -> bool:
    """Return True if the expression contains an aggregate call."""
    return any(isinstance(it, Call) and it.name in ALL_AGGREGATES for it in expression.walk())


def is_random(expression: Expression) -> bool:
    return any(
        isinstance(it, Call) and it.name in FUNCTIONS and FUNCTIONS[it.name].random
        for it in expression.walk()
    )


def has_guard(expression: Expression) -> bool:
    return any(
        isinstance(it, Call) and it.name in FUNCTIONS and FUNCTIONS[it.name].is_guard
        for it in expression.walk()
    )


def slots_of(expression: Expression) -> set[int]:
    """Return the free slots: those that the expression reads, without its own loop variables."""
    used: set[int] = set()
    own: list[Expression] = []
    for part in expression.walk():
        if isinstance(part, Slot):
            used.add(part.index)
        elif isinstance(part, expressions.Comprehension | expressions.Quantifier):
            own.append(part.variable)
        elif isinstance(part, expressions.Reduce):
            own += (part.variable, part.accumulator)
    return used.difference(slot.index for slot in own if isinstance(slot, Slot))


def substituted(expression: Expression, values: Mapping[int, Expression]) -> Expression | None:
    """Replace slots with ``values``. Return None if a subquery or a loop needs them as slots."""
    named = {it.index for it in expression.walk() if isinstance(it, Slot)} & values.keys()
    nested = (it for it in expression.walk() if isinstance(it, Nested))
    if named - slots_of(expression) or any(named & slots_of(it) for it in nested):
        return None

    def replaced(part: Expression) -> Expression:
        return values.get(part.index, part) if isinstance(part, Slot) else part.rebuilt(replaced)

    return replaced(expression)


def conjuncts(condition: Expression) -> list[Expression]:
    if isinstance(condition, expressions.Connective) and condition.operator == "AND":
        return [each for operand in condition.operands for each in conjuncts(operand)]
    return [condition]
