"""Precedents: an inferred column follows the type that its property already has elsewhere.

Otherwise a label would have both ``7`` and ``'7'``, which no comparison or key matches alike.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final, Literal

from kotoba_server.importer.model.columns import (
    BOOL_OR_TEXT,
    NUMBER_OR_TEXT,
    Column,
    bool_or_text,
    number_or_text,
)
from kotoba_server.importer.model.sources import Source
from kotoba_server.importer.planning.codes import is_quantity
from kotoba_server.importer.planning.samples import cells_of
from kotoba_server.importer.planning.surveys import NUMERIC

__all__ = ["Precedent", "following", "has_long_ints", "precedent_in"]

Precedent = Literal["string", "int", "float", "bool"]

_EXACT_DIGITS: Final = 15


def precedent_in(values: Iterable[Any]) -> Precedent | None:
    """Judge the values of a property. Words amid numbers or booleans do not make it text."""
    texts, numbers, booleans = list[str](), list[float](), 0
    for value in values:
        booleans += type(value) is bool
        if type(value) in (str, int, float) and value != "":
            (texts if type(value) is str else numbers).append(value)
    if booleans > len(numbers):
        spelled = sum(type(bool_or_text(text)) is bool for text in texts)
        return "string" if booleans < spelled else "bool"
    if len(numbers) < sum(type(number_or_text(text)) is not str for text in texts) or not numbers:
        return "string" if texts else None
    return "float" if float in map(type, numbers) else "int"


def following(source: Source, key: str, precedent: Precedent | None) -> Column:
    """Return an inferred column under a precedent. ``--infer-types`` overrules one of text."""
    column = source.inferred[key]
    if precedent == "string" and not source.options.infer_types:
        return replace(column, kind=None)
    if precedent in NUMERIC and column.kind is None:
        notation = column.notation._replace(keeps_zeros=not is_quantity(column))
        return replace(column, kind=NUMBER_OR_TEXT, notation=notation)
    if precedent == "bool" and column.kind is None:
        return replace(column, kind=BOOL_OR_TEXT)
    if precedent == "float" and column.kind == "int" and not has_long_ints(source, key):
        return replace(column, kind="float")
    return column


def has_long_ints(source: Source, key: str) -> bool:
    """Test whether a float may lack the digits for an integer of this column."""
    return any(len(cell) > _EXACT_DIGITS for cell in cells_of(source, key))
