"""Column calls: a function without a kernel is mapped over the values of its operands.

A closure checks, weighs and charges the arguments and the result of every call, which takes longer
than most functions do. Here that happens once for a column, at the speed of C.

The limits still hold, because only small values are admitted. While the function runs, the limit
on one value is lowered, so that a batch of results is bounded too. Whatever fails in any way is
evaluated again by the closure, which raises the errors and waits for slow matches.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice, repeat, starmap
from math import inf
from typing import Final

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import Function
from cluster_core.cypher.regex.matcher import SlowMatch
from cluster_core.cypher.runtime.context import BULKY, PAUSE_AFTER, READ_WORK, ExecutionContext
from cluster_core.cypher.runtime.expressions.vectorized import Operation
from cluster_core.cypher.runtime.vectors import Objects, Repeated, Scalar, Strings, Vector
from cluster_core.cypher.semantics.sizes import limiting_values_to, require_room, weight
from cluster_core.cypher.values import Datum, Element, NotLoaded
from cluster_core.errors import TooLarge

__all__ = ["ColumnCall"]

_ROWS_MIN: Final = 8
_ARGUMENT_BYTES: Final = 4 << 10
"""The most that the arguments of a row may weigh on average."""
_RESULT_BYTES: Final = 16 << 10
_STEP_MAX: Final = 256
"""The most calls between two pauses. The first steps are shorter, until the work is known."""
_BYTES_PER_WORK: Final = 512
_BYTES_PER_EXAMINATION: Final = 128

type _Columns = list[list[Datum]]


@dataclass(frozen=True, slots=True)
class ColumnCall(Operation):
    function: Function

    async def of_columns(
        self, run: ExecutionContext, operands: list[Vector], columns: _Columns, count: int
    ) -> list[Datum]:
        if count >= _ROWS_MIN:
            passing = run.passing_bytes
            try:
                return await self._mapped(run, operands, columns, count)
            except CypherError, NotLoaded, SlowMatch, TooLarge:
                run.passing_bytes = passing
                await run.pause()
        return await super().of_columns(run, operands, columns, count)

    async def _mapped(
        self, run: ExecutionContext, operands: list[Vector], columns: _Columns, count: int
    ) -> list[Datum]:
        weighed = () if self.function.is_constant_time else operands
        with limiting_values_to(count * _ARGUMENT_BYTES):
            require_room(size := sum(map(_weight_of, repeat(run), weighed, columns)))
        per_work = _BYTES_PER_EXAMINATION if self.function.by_item else _BYTES_PER_WORK
        work = self.function.work + size // count // per_work
        run.row_loops += 1
        try:
            values = await _in_steps(run, self._calls(run, columns, count), count, work)
        except NotLoaded as missing:
            await _load_column_of(run, missing, columns)
            values = await _in_steps(run, self._calls(run, columns, count), count, work)
        if not BULKY.isdisjoint(map(type, values)):
            run.take(passing=(size := weight(values)))
            await run.spend(size // _BYTES_PER_WORK)
        return values

    def _calls(self, run: ExecutionContext, columns: _Columns, count: int) -> Iterator[Datum]:
        function = self.function
        call = function.call_for([set(map(type, column)) for column in columns])
        if function.is_metered or function.needs_context:
            first = run if function.is_metered else run.function_context
            return map(call, repeat(first), *columns)
        return map(call, *columns) if columns else starmap(call, repeat((), count))


def _weight_of(run: ExecutionContext, operand: Vector, column: list[Datum]) -> int:
    """Return at least the weight of all values. A typed vector need not look at them."""
    if type(operand) is Scalar:
        return len(column) * run.weigh(operand.value)
    most = inf if type(operand) in (Objects, Repeated, Strings) else operand.weight_max()
    return len(column) * int(most) if most <= _ARGUMENT_BYTES // 4 else weight(column)


async def _in_steps(
    run: ExecutionContext, calls: Iterator[Datum], count: int, work: int
) -> list[Datum]:
    """Make ``count`` calls of ``work`` each. A metered function adds to that."""
    values: list[Datum] = []
    step = _ROWS_MIN
    while step := min(step, count - len(values)):
        before = run.work
        with limiting_values_to(_RESULT_BYTES):
            values += islice(calls, step)
        each = work + (run.work - before) // step
        await run.spend(step * work)
        step = min(PAUSE_AFTER // each + 1, 8 * step, _STEP_MAX)
    return values


async def _load_column_of(run: ExecutionContext, missing: NotLoaded, columns: _Columns) -> None:
    """Load the arguments that are elements, if the function reads those in that position."""
    for column in columns:
        if any(value is missing.element for value in column if isinstance(value, Element)):
            await run.load(column)
            await run.spend(READ_WORK)
