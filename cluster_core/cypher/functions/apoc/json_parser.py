"""Parsing of JSON as leniently as APOC does.

Besides the standard, it accepts single quotes, keys without quotes, comments, a backslash before
any character, and ``NaN`` and ``Infinity``. Standard JSON goes straight to the fast decoder.
Other text is rewritten token by token, and then decoded.
"""

import json
import re
from typing import Final

import msgspec

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.signatures import Meter
from cluster_core.cypher.semantics.sizes import DEPTH_MAX, bounded
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.values import INT_MAX, INT_MIN

__all__ = ["parse_json"]

# A string or a comment without its end matches too, so that no text is searched twice.
_TOKEN: Final = re.compile(
    r"""(?P<quote>["'])(?P<string>(?:\\.|(?!(?P=quote)).)*)(?P<closed>(?P=quote))?
      | (?P<blank>[ \t\r\n]+|//[^\r\n]*|/\*.*?\*/)
      | (?P<word>[\w$@\#*+.-]+)
      | /.* | .""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE_OR_QUOTE: Final = re.compile(r'\\(.)|"', re.DOTALL)
_LONG_NUMBER: Final = re.compile(r"[0-9](?<![.0-9][0-9])[0-9]{18}")
"""The start of a number that may exceed 64 bits. The digits of a fraction do not count."""
_NUMBERS: Final = {"+Infinity": "Infinity", "+INF": "Infinity", "-INF": "-Infinity"}


def parse_json(meter: Meter, text: str) -> Datum:
    """Return the value of a JSON text. Raises CypherError if it is invalid or out of range."""
    meter.charge(len(text) // 64 + sum(map(text.count, ",[{")))
    try:
        try:
            value = msgspec.json.decode(text)
        except msgspec.DecodeError:
            meter.charge(len(text))
            value = json.loads(_standardized(text))
    except json.JSONDecodeError as error:
        near = error.doc[error.pos : error.pos + 20]
        where = f"at `{near}`" if near else "at its end"
        raise argument_error(f"this string is not valid JSON {where}") from None
    except (ValueError, msgspec.DecodeError) as error:
        raise argument_error(f"this string is not valid JSON: {error}") from None
    except RecursionError:
        raise argument_error(f"JSON may be nested at most {DEPTH_MAX} deep") from None
    if _LONG_NUMBER.search(text):
        _require_small_integers(bounded(value))
    return value


def _standardized(text: str) -> str:
    """Rewrite a text for :func:`json.loads`, which knows ``NaN`` and ``Infinity``."""
    parts: list[str] = []
    word = None
    for token in _TOKEN.finditer(text):
        if token["blank"]:
            continue
        if token["closed"]:
            parts.append(_double_quoted(token["string"]))
        elif word and token[0] == ":":
            parts[-1] = f'"{word}":'
        else:
            parts.append(_NUMBERS.get(token[0], token[0]))
        word = token["word"]
    return " ".join(parts)


def _double_quoted(content: str) -> str:
    def standard(match: re.Match[str]) -> str:
        character = match[1] or '"'
        return (
            match[0] if character in "bfnrtu" else json.dumps(character, ensure_ascii=False)[1:-1]
        )

    quoted = f'"{_ESCAPE_OR_QUOTE.sub(standard, content)}"'
    if "\\u" in quoted:
        msgspec.json.decode(quoted)  # refuses a lone surrogate, which json.loads accepts
    return quoted


def _require_small_integers(value: Datum) -> None:
    if type(value) is int and not INT_MIN <= value <= INT_MAX:
        raise argument_error("an integer in this JSON does not fit in 64 bits", "NumberOutOfRange")
    for item in value.values() if type(value) is dict else value if type(value) is list else ():
        _require_small_integers(item)
