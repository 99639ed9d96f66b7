"""Runs the kernels of a name on vectors, and compares their result with the row-wise one."""

from random import Random

import numpy as np

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.functions import FUNCTIONS, FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.regex import matching
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions import closures, kernels
from cluster_core.cypher.runtime.vectors import Numbers
from cluster_core.cypher.semantics import comparison, operators
from tests.cluster_core.cypher.regex.inline import INLINE

OPERATORS = closures._BINARY | {
    ".": operators.property_of,
    "[]": operators.item_of,
    "unary -": operators.negate,
    "IN": comparison.is_in,
    "=~": lambda text, pattern: (
        matching.matches(text, pattern, int, INLINE) if type(text) is type(pattern) is str else None
    ),
}


def context(**limits):
    functions = FunctionContext(0, Random(0), lambda _: bytes(32))
    return ExecutionContext(None, {}, functions, ResourceGovernor(), LimitConfig(**limits))


def integers(values):
    mask = np.array([it is None for it in values])
    return Numbers(np.array([it or 0 for it in values]), mask if mask.any() else None)


async def is_computed(table, name, *operands):
    """Return False if the kernel declines. Otherwise no row may fail or differ."""
    run = context()
    own = [kernel for kernel in kernels.named(name) if kernel[0] is table[name]]
    assert own
    if (result := await kernels.applied(run, own, operands)) is None:
        assert run.passing_bytes == 0
        return False
    function = OPERATORS.get(name) or FUNCTIONS[name].call
    first = [run.function_context] if name in FUNCTIONS and FUNCTIONS[name].needs_context else []
    first = [run] if name in FUNCTIONS and FUNCTIONS[name].is_metered else first
    rows = zip(*(operand.values() for operand in operands), strict=True)
    for row, value in zip(rows, result.values(), strict=True):
        assert repr(value) == repr(function(*first, *row)), (name, row)
    return True
