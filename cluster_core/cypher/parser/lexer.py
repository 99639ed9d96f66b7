"""Lexer: splits the text of a statement into tokens."""

import re
from typing import Final, NamedTuple

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.errors import CypherError, syntax_error
from cluster_core.cypher.interpolation import with_plain_quotes
from cluster_core.cypher.masking import may_set_password
from cluster_core.errors import TooLarge

__all__ = [
    "END",
    "INTERPOLATED",
    "NUMBER",
    "PARAMETER",
    "QUOTED",
    "STRING",
    "TOKENS_MAX",
    "Token",
    "tokens_of",
    "unescaped",
]

TOKENS_MAX: Final = LimitConfig().cypher_tokens_max

NUMBER: Final = "a number"
STRING: Final = "a string"
INTERPOLATED: Final = "an interpolated string"
"""Its prefix. Strings follow, with an expression in braces between each two."""
PARAMETER: Final = "a parameter"
QUOTED: Final = "a quoted name"
END: Final = "the end"


class Token(NamedTuple):
    key: str
    """A word in upper case, a punctuation symbol, or one of the constants above."""
    text: str
    """The source text; for a string, parameter or quoted name, its decoded value."""
    is_name: bool
    start: int
    end: int


_TOKEN: Final = re.compile(
    r"""(?>(?:\s++|//[^\n]*+|/\*.*?\*/)*)
    (?: (?P<prefix>[sS](?=['"]))
      | (?P<word>[^\W\d]\w*+)
      | (?P<number>(?:\d\w*+(?:\.\d\w*+)?|\.\d\w*+)(?:(?<=[eE])[-+]\d\w*+)?)
      | (?P<sign>\$(?=\()|<>|<=|>=|=~|\+=|!=|\.\.|\|\||/(?!\*)|[-+*%^=<>()\[\]{},.:;|&!?@])
      | (?P<string>'(?:[^'\\]++|\\.)*+'|"(?:[^"\\]++|\\.)*+")
      | (?P<quoted>(?>(?:`[^`]*+`)+))
      | (?P<parameter>\$(?:\w++|(?>(?:`[^`]*+`)+)))
      | (?P<end>\Z)
      | (?P<other>.))""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r"\\(u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|.)", re.DOTALL)
_ESCAPED_BRACE: Final = re.compile(r"\\([{}])|(\\.)", re.DOTALL)
_ESCAPED: Final = {"t": "\t", "b": "\b", "n": "\n", "r": "\r", "f": "\f"} | {c: c for c in "\\'\"`"}
_UNCLOSED: Final = {"'": "string", '"': "string", "`": "name", "/": "comment"}


def tokens_of(text: str, tokens_max: int = TOKENS_MAX) -> list[Token]:
    """Tokenize ``text``. The last token is :data:`END`."""
    tokens: list[Token] = []
    position, plain = 0, with_plain_quotes(text)
    while len(tokens) <= tokens_max:
        found = _TOKEN.match(plain, position)
        assert found is not None
        assert found.lastgroup is not None
        kind = found.lastgroup
        start, position = found.span(kind)
        typed = found[kind]
        if kind == "word":
            tokens.append(Token(typed.upper(), typed, True, start, position))
        elif kind == "sign":
            tokens.append(Token(typed, typed, False, start, position))
        elif kind == "prefix":
            tokens.append(Token(INTERPOLATED, typed, False, start, position))
        elif kind == "string" and (
            text[start] == "}" or (tokens and tokens[-1].key == INTERPOLATED)
        ):
            tokens += _piece(text, start, position)
        elif kind == "end":
            return [*tokens, Token(END, "", False, start, position)]
        elif kind == "other":
            raise _stray(plain, start)
        else:
            if kind == "number" and typed[:2] in ("0x", "0X"):  # 0x1e-1 has no exponent
                typed = re.split("[-+]", typed)[0]
                position = start + len(typed)
            key, meant = _meaning(kind, typed, start)
            tokens.append(Token(key, meant, key == QUOTED, start, position))
    detail = f"a statement may have at most {tokens_max} tokens: send data as parameters"
    raise TooLarge.beyond("cypher_tokens_max", tokens_max, detail)


def _piece(text: str, start: int, end: int) -> list[Token]:
    """Return the text of an interpolated string up to a placeholder, and the braces around it."""
    body = _ESCAPED_BRACE.sub(r"\1\2", text[start + 1 : end - 1])
    tokens = [Token(STRING, unescaped(body, start), False, start, end)]
    if text[start] == "}":
        tokens.insert(0, Token("}", "}", False, start, start + 1))
    if text[end - 1] == "{":
        tokens.append(Token("{", "{", False, end - 1, end))
    return tokens


def _meaning(kind: str, typed: str, start: int) -> tuple[str, str]:
    match kind:
        case "number":
            return NUMBER, typed
        case "string":
            return STRING, unescaped(typed[1:-1], start)
        case "quoted":
            return QUOTED, _unquoted(typed)
    return PARAMETER, _unquoted(typed[1:])


def _unquoted(name: str) -> str:
    return name[1:-1].replace("``", "`") if name[0] == "`" else name


def unescaped(body: str, start: int) -> str:
    if "\\" not in body:
        return body
    try:
        # Two escapes may form a surrogate pair.
        return _ESCAPE.sub(_escaped, body).encode("utf-16", "surrogatepass").decode("utf-16")
    except ValueError:
        message = "this string has an invalid \\u escape"
        raise syntax_error("InvalidUnicodeLiteral", message, start) from None


def _escaped(found: re.Match[str]) -> str:
    code = found[1]
    if code[0] == "u" or len(code) > 1:
        return chr(min(int(code[1:], 16), 0x110000))
    return _ESCAPED.get(code, found[0])  # keeps '\d' for regular expressions


def _stray(text: str, start: int) -> CypherError:
    if (character := text[start]) in _UNCLOSED:
        return syntax_error("UnexpectedSyntax", f"this {_UNCLOSED[character]} is not closed", start)
    reason = "UnexpectedSyntax" if character.isascii() else "InvalidUnicodeCharacter"
    shown = "" if may_set_password(text) else f" {character!r}"
    return syntax_error(reason, f"unexpected character{shown}", start)
