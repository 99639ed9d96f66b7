"""Precedents: an inferred column follows the type that its property already has elsewhere.

Otherwise a label would have both ``7`` and ``'7'``, which no comparison or key matches alike.

A key is an ID, or a property by which ``--update`` matches. Equal texts must give equal keys in
every file, and different texts different ones. So by default a key without a precedent is inferred
only from plain integers. Under a precedent, each of its values is converted on its own.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

from kotoba_server.importer.model.columns import (
    BOOL_OR_TEXT,
    FLOAT_KEY,
    INT_KEY,
    NUMBER_OR_TEXT,
    Column,
    bool_or_text,
    number_or_text,
)
from kotoba_server.importer.model.notations import PLAIN_INTEGER
from kotoba_server.importer.model.sources import Evidence, Precedent, ReadOptions
from kotoba_server.importer.planning.codes import is_quantity
from kotoba_server.importer.planning.surveys import NUMERIC

__all__ = ["KEY_KINDS", "following", "precedent_in"]

KEY_KINDS: Final[dict[Precedent | None, str]] = {
    "int": INT_KEY,
    "float": FLOAT_KEY,
    "bool": BOOL_OR_TEXT,
}
"""The type that reads any text as a key, for each precedent but text."""


def precedent_in(values: Iterable[Any], *, is_key: bool = False) -> Precedent | None:
    """Judge the values of a property. Words amid numbers or booleans do not make it text, and
    neither does ``'1.5'`` amid the integers of a key.
    """
    texts, numbers, booleans = list[str](), list[float](), 0
    for value in values:
        booleans += type(value) is bool
        if type(value) in (str, int, float) and value != "":
            (texts if type(value) is str else numbers).append(value)
    if booleans > len(numbers):
        spelled = sum(type(bool_or_text(text)) is bool for text in texts)
        return "string" if booleans < spelled else "bool"
    kind: Precedent = "float" if float in map(type, numbers) else "int"
    rivals = filter(PLAIN_INTEGER.fullmatch, texts) if is_key and kind == "int" else texts
    if len(numbers) < sum(type(number_or_text(text)) is not str for text in rivals) or not numbers:
        return "string" if texts else None
    return kind


def following(
    column: Column, evidence: Evidence, precedent: Precedent | None, options: ReadOptions
) -> Column:
    """Return an inferred column under a precedent. ``--infer-types`` overrules one of text."""
    if precedent == "string" and not options.infer_types:
        return replace(column, kind=None)
    if column.is_key:
        is_plain = column.kind == "int" and evidence.irregular is None
        if column.kind is None or not (is_plain or options.infer_types):
            return replace(column, kind=KEY_KINDS.get(precedent or evidence.precedent))
    if precedent in NUMERIC and column.kind is None:
        notation = column.notation._replace(keeps_zeros=not is_quantity(column))
        return replace(column, kind=NUMBER_OR_TEXT, notation=notation)
    if precedent == "bool" and column.kind is None:
        return replace(column, kind=BOOL_OR_TEXT)
    if precedent == "float" and column.kind == "int" and evidence.fits_float:
        return replace(column, kind="float")
    return column
