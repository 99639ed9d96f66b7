"""Advice for a transaction that is too large: its refusal names a form that works."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cluster_core.cypher.batched_form import batched_form
from cluster_core.errors import TooLarge

__all__ = ["advising", "too_large"]

_ADVICE: Final = "Split it into several transactions, or use CALL { … } IN TRANSACTIONS."
_SMALLER: Final = "Use smaller batches: lower the n of IN TRANSACTIONS OF n ROWS."
_EDGES_FIRST: Final = "If one row is too much, delete the relationships in batches first."


class _TransactionTooLarge(TooLarge):
    """Its detail has the general advice."""


def too_large(name: str, limit: int, what: str) -> TooLarge:
    """Build the refusal for the setting ``name``. ``what`` has a placeholder for its value."""
    detail = f"This transaction {what.format(limit)}. {_ADVICE}"
    return _TransactionTooLarge.beyond(name, limit, detail)


@contextmanager
def advising(text: str, *, is_batched: bool) -> Iterator[None]:
    """Make the advice of such a refusal specific to the auto-commit statement ``text``."""
    try:
        yield
    except TooLarge as error:
        if isinstance(error, _TransactionTooLarge):
            advice = _advice(text, error.extra["name"], is_batched)
            error.detail = error.detail.replace(_ADVICE, advice)
        elif error.extra.get("name") == "cypher_memory_bytes_max" and batched_form(text):
            error.detail += f". {_advice(text, error.extra['name'], is_batched)}"
        error.args = (error.detail,)
        raise


def _advice(text: str, name: str, is_batched: bool) -> str:
    if is_batched:
        return f"{_SMALLER} {_EDGES_FIRST}" if name == "statement_detach_edges_max" else _SMALLER
    form = batched_form(text)
    return _ADVICE if form is None else f"To commit it in batches, run `{form}`."
