"""Numeric literals: validation and conversion."""

import math
import re
from typing import Final

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.lexer import Token

__all__ = ["number_of"]

_DIGITS: Final = r"[0-9](?>(?:_?[0-9])*)"
_INTEGER: Final = re.compile(rf"0x(?:_?[0-9a-fA-F])+|0o(?:_?[0-7])+|0++|(?!0){_DIGITS}")
_FLOAT: Final = re.compile(rf"(?=.*[.eE])(?:{_DIGITS})?(?:\.{_DIGITS})?(?:[eE][-+]?{_DIGITS})?")
_INTEGER_CHARACTERS_MAX: Final = 100


def number_of(token: Token, *, negative: bool = False) -> int | float:
    """Convert a literal together with its sign, since -2**63 has no positive counterpart."""
    text = f"-{token.text}" if negative else token.text
    if _INTEGER.fullmatch(token.text):
        if len(text) > _INTEGER_CHARACTERS_MAX or not -(2**63) <= int(text, 0) < 2**63:
            raise syntax_error("IntegerOverflow", "this integer exceeds 64 bits", token.start)
        return int(text, 0)
    if not _FLOAT.fullmatch(token.text):
        raise syntax_error("InvalidNumberLiteral", f"`{text[:40]}` is not a number", token.start)
    if math.isinf(value := float(text)):
        raise syntax_error("FloatingPointOverflow", "this float is too large", token.start)
    return value
