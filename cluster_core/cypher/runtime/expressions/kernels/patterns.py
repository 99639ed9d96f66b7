"""Kernels that search many strings with one regular expression, by Arrow's RE2.

RE2 and Java find the same matches unless one is empty, so a pattern that can match nothing
declines. So does one that needs padding or backtracking.
"""

from typing import Final

import numpy as np

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.regex import linear
from cluster_core.cypher.regex.linear import Linear
from cluster_core.cypher.regex.programs import program_of
from cluster_core.cypher.regex.replacements import rewrite_of, template_of
from cluster_core.cypher.runtime.expressions.kernels.operands import Table
from cluster_core.cypher.runtime.expressions.kernels.text_slices import (
    SLICE_BYTES,
    Declined,
    TextCall,
    constant_text,
    is_text,
    making,
    text_kernel,
)
from cluster_core.cypher.runtime.expressions.kernels.texts import split
from cluster_core.cypher.runtime.vectors import Lists, Texts, Vector

__all__ = ["TABLE"]

_SLICE_BYTES_MIN: Final = 2 << 10
"""Arrow compiles the pattern for each slice, which does not pay for shorter ones."""
_SLICE_BYTES_MAX: Final = SLICE_BYTES // 8
"""A match takes about 100 ns, and there may be one for each byte."""
_GROWTH_MAX: Final = 64


async def _prepared(call: TextCall, vector: Vector, pattern: Vector) -> tuple[Texts, Linear, int]:
    """Return the strings, the pattern, and the bytes of a slice.

    Each search may read to the end of its string, so the longest one bounds the steps of a byte.
    """
    program = program_of(constant_text(pattern), searching=True)
    if not isinstance(program, Linear) or program.is_padded or program.matches(""):
        raise Declined
    if not is_text(vector):
        raise Declined
    await call.run.spend(program.work)
    texts = await call.texts(vector)
    steps = program.size * int(texts.buffer.sizes(texts.entries).max(initial=1))
    if (slice_bytes := min(linear.STEPS_MAX // steps, _SLICE_BYTES_MAX)) < _SLICE_BYTES_MIN:
        raise Declined
    return texts, program, slice_bytes


async def _replace(call: TextCall, vector: Vector, pattern: Vector, given: Vector) -> Vector:
    replacement = constant_text(given)
    texts, program, slice_bytes = await _prepared(call, vector, pattern)
    try:
        rewrite = rewrite_of(template_of(replacement, program))
    except CypherError:
        raise Declined from None
    if rewrite is None or (growth := 1 + len(rewrite.encode())) > _GROWTH_MAX:
        raise Declined
    compute = making(
        "replace_substring_regex", pattern=program.translation.pattern, replacement=rewrite
    )
    return await call.mapped([texts], compute, growth=2 * growth, slice_bytes=slice_bytes)


async def _split(call: TextCall, vector: Vector, pattern: Vector, *limit: Vector) -> Vector:
    """Arrow searches the rest of a string as a new one, so an anchor at the start declines."""
    texts, program, slice_bytes = await _prepared(call, vector, pattern)
    if limit or r"\A" in (translation := program.translation.pattern):
        raise Declined
    lists = await split(call, texts, "split_pattern_regex", translation, slice_bytes)
    return _without_empty_ends(lists) if type(lists) is Lists else lists


def _without_empty_ends(lists: Lists) -> Lists:
    """As in Java, the empty strings at the end are dropped, unless nothing has matched."""
    items = lists.items
    assert type(items) is Texts
    places = np.arange(1, len(items) + 1) * (items.buffer.sizes(items.entries) > 0)
    ends = np.maximum.accumulate(np.concatenate([[0], places])).take(lists.starts + lists.sizes)
    sizes = np.where(lists.sizes > 1, np.maximum(ends - lists.starts, 0), lists.sizes)
    return Lists(items, lists.starts, sizes, lists.mask)


TABLE: Final[Table] = {
    **dict.fromkeys(
        ("apoc.text.replace", "apoc.text.regreplace", "string.regexreplace"), text_kernel(_replace)
    ),
    "apoc.text.split": text_kernel(_split),
}
