"""Unicode normalization, for ``normalize()`` and ``IS NORMALIZED``."""

import unicodedata
from typing import Final, Literal, TypeAlias, cast, get_args

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.semantics.sizes import bounded
from cluster_core.errors import TooLarge

__all__ = ["is_normalized", "normalized"]

_Form: TypeAlias = Literal["NFC", "NFD", "NFKC", "NFKD"]

_CHARACTERS_MAX: Final = 250_000
"""The length of a string that is not ASCII. It may grow 18 times, and the work cannot yield."""
_MARKS_MAX: Final = 100
"""Consecutive combining marks. Sorting them takes quadratic time."""


def normalized(text: str, form: str = "NFC") -> str:
    if form not in get_args(_Form):
        raise argument_error("a normal form must be NFC, NFD, NFKC or NFKD")
    result: str = bounded(unicodedata.normalize(cast("_Form", form), _checked(text)))
    return result


def is_normalized(text: str, form: str) -> bool:
    return text.isascii() or unicodedata.is_normalized(cast("_Form", form), _checked(text))


def _checked(text: str) -> str:
    if len(text) <= _MARKS_MAX or text.isascii():
        return text
    if len(text) > _CHARACTERS_MAX:
        message = f"at most {_CHARACTERS_MAX} characters can be normalized at once"
        raise TooLarge(message, limit=_CHARACTERS_MAX)
    is_mark = {
        it: unicodedata.combining(unicodedata.normalize("NFKD", it)[0]) > 0 for it in {*text}
    }
    if b"\1" * (_MARKS_MAX + 1) in bytes(map(is_mark.__getitem__, text)):
        message = f"at most {_MARKS_MAX} consecutive combining marks can be normalized"
        raise TooLarge(message, limit=_MARKS_MAX)
    return text
