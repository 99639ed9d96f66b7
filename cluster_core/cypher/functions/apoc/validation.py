"""``apoc.util.validatePredicate``: a guard, with which programs enforce their access rules."""

import re
from functools import partial
from typing import Final

from cluster_core.cypher.errors import ValidationFailed
from cluster_core.cypher.functions.apoc.declaration import apoc
from cluster_core.cypher.values import Datum, Element, Kind, kind_of

__all__ = ["TABLE", "validate"]

_MESSAGE_CHARACTERS_MAX: Final = 10_000
_SPECIFIER: Final = re.compile(r"%(?:([1-9]\d?)\$)?([-+0,]{0,4})(\d{0,2})(\.\d{1,2})?([a-zA-Z%])")


def validate(caller: str, predicate: bool | None, message: str | None, params: Datum) -> bool:
    """Raise if ``predicate`` is true, in the words of Neo4j, which programs match."""
    if not predicate:
        return True
    text = "null" if message is None else message[:_MESSAGE_CHARACTERS_MAX]
    text = _formatted(text, params) if params else text
    raise ValidationFailed(
        f"Failed to invoke {caller}: Caused by: java.lang.RuntimeException: {text}"
    )


def _formatted(template: str, params: list[Datum]) -> str:
    """Format like Java's ``String.format``. A specifier without an argument stays as it is."""
    positions = iter(range(len(template)))
    room = _MESSAGE_CHARACTERS_MAX

    def replacement(match: re.Match[str]) -> str:
        nonlocal room
        index, flags, width, precision, conversion = match.groups("")
        if conversion in "%n":
            return "%" if conversion == "%" else "\n"
        position = int(index) - 1 if index else next(positions)
        if position >= len(params) or room <= 0:
            return match[0]
        value = params[position]
        options = "+" * ("+" in flags) + f"0{width}" * ("0" in flags) + "," * ("," in flags)
        if (type(value), conversion) in ((int, "d"), (float, "f"), (float, "e")):
            text = format(value, options + precision * (conversion != "d") + conversion)
        else:
            text = _text(value, room)[:room]
        room -= len(text)
        return (text.ljust if "-" in flags else text.rjust)(int(width or 0))

    return _SPECIFIER.sub(replacement, template)


def _text(value: Datum, room: int) -> str:
    if value is None or type(value) is bool:
        return "null" if value is None else str(value).lower()
    if isinstance(value, Element) or kind_of(value) in Kind.PATH:
        return str(kind_of(value))
    if type(value) not in (list, dict):
        return str(value)
    texts = []
    for item in value:
        if room <= 0:
            break
        text = _text(value[item] if type(value) is dict else item, room - 2)
        texts.append(f"{item}={text}" if type(value) is dict else text)
        room -= len(texts[-1]) + 2
    return f"[{', '.join(texts)}]" if type(value) is list else f"{{{', '.join(texts)}}}"


TABLE: Final = (
    apoc(
        "util.validatePredicate(predicate BOOLEAN, message STRING, params LIST) BOOLEAN",
        partial(validate, "function `apoc.util.validatePredicate`"),
        "Fails the statement with the message if the predicate is true, and else returns true.",
        takes_null=True,
        is_guard=True,
    ),
)
