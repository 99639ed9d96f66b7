"""Statement fingerprints: texts without values, for the statement statistics.

The parameterized text (``literals.py``) still has comments, and the literals that no plan can
share. A fingerprint has neither, so it may be kept and shown.
"""

import re
from typing import Final

from cluster_core.cypher.interpolation import with_plain_quotes

__all__ = ["fingerprint_of", "without_values"]

CHARACTERS_MAX: Final = 4_000
"""Statements that agree in so many characters share a fingerprint."""
_READ_MAX: Final = 4 * CHARACTERS_MAX

_STRING: Final = r"""'(?:[^'\\]++|\\.)*+'|"(?:[^"\\]++|\\.)*+" """
_NUMBER: Final = r"(?<![\w$])(?:\d\w*+(?:\.\d\w*+)?|(?<!\.)\.\d\w*+)(?:(?<=[eE])[-+]\d++)?"
_BOUNDS: Final = r"\*\d{0,3}\.\.\d{0,3}(?=\s*+(?:\{|\]\s*+-\s*+[>(]))"
"""The length of a relationship pattern. What follows tells it from a slice, ``list[a*1..2]``."""
_VALUES: Final = rf"""
    (?P<bounds>{_BOUNDS}) | (?P<gap>(?:\s++|//[^\n]*+|/\*.*?(?:\*/|\Z))+)
  | {_STRING} | ['"].* | {_NUMBER} | (?<![\w$.])(?i:true|false)\b"""
_IN_STATEMENT: Final = re.compile(rf"(?P<name>`[^`]*+`) | {_VALUES}", re.VERBOSE | re.DOTALL)
_STRING_OR_COMMENT: Final = re.compile(r"""['"]|/[/*]""")
_REPEATED: Final = re.compile(r"(`[^`]*+`)|(?:(?<=\[)|(?<=\[ ))(\?|\{[^{}`]*+\})(?:, ?\2)+")


def fingerprint_of(text: str) -> str:
    """Return ``text`` with ``?`` for each literal, and with repeated items only once.

    >>> fingerprint_of("UNWIND [{a: 0x1f}, {a: true}] AS row // secret\\n RETURN [?, 'x'], $1")
    'UNWIND [{a: ?}, …] AS row RETURN [?, …], $1'
    """

    def replaced(found: re.Match[str]) -> str:
        """Keep the braces around the placeholders of an interpolated string."""
        first, last = text[found.start()], text[found.end() - 1]
        is_piece = found[0][0] in "'\""
        return "}" * (first == "}") + _replaced(found) + "{" * (is_piece and last == "{")

    plain = _IN_STATEMENT.sub(replaced, with_plain_quotes(text[:_READ_MAX])).strip()
    plain = _REPEATED.sub(lambda found: found[1] or f"{found[2]}, …", plain)
    is_cut = len(text) > _READ_MAX or len(plain) > CHARACTERS_MAX
    return plain[:CHARACTERS_MAX].encode(errors="replace").decode() + "…" * is_cut


def without_values(details: str) -> str:
    """Replace the literals in the description of an operator.

    A description is made of abridged expressions and unquoted names, with line breaks removed.
    The end of a string or comment cannot be found in it, so the result stops where one begins.

    >>> without_values("n.a = 1 AND n.b = 'cut AND n.c = 'two'")
    'n.a = ? AND n.b = ?…'
    """
    head, *rest = _STRING_OR_COMMENT.split(details, maxsplit=1)
    return _IN_STATEMENT.sub(_replaced, head.replace("`", "")) + ("?…" if rest else "")


def _replaced(found: re.Match[str]) -> str:
    return found["name"] or found["bounds"] or (" " if found["gap"] else "?")
