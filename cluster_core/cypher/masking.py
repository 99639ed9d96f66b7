"""Masking: removes the secrets, or all literals, from a statement for every log and listing.

In a statement that can run, only strings and comments change, so no text can hide what it does.
The placeholders of an interpolated string count as code, and each piece of its text as a string.

===========================================================  ====================================
Secret                                                       Masked
===========================================================  ====================================
The password of a command                                    All later strings and comments
A command with a password inside a string                    The same, as it may be concatenated
``SET PASSWORD`` inside a comment                            The rest of that comment
A key such as ``token``, beside a call with a namespace      Its string
A URL                                                        Its credentials, query and fragment
===========================================================  ====================================

If an interpolated string has such a key, or begins a URL, all its later strings are masked too.

The rules need only tokens, so they also hold for the beginning of a long statement.
"""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from cluster_core.cypher.interpolation import with_plain_quotes
from cluster_core.files.locations import name_of

__all__ = [
    "REDACTED",
    "masked",
    "masked_passwords",
    "masked_unparsed",
    "masked_value",
    "may_set_password",
    "sets_password",
]

REDACTED: Final = "******"
UNPARSED_CHARACTERS_MAX: Final = 1 << 20
"""A text that was refused for its size must not fill the queue."""

_QUOTED: Final = re.compile(
    r"""`[^`]*+`
      | (?P<single>')(?:[^'\\]++|\\.)*+'?
      | (?P<double>")(?:[^"\\]++|\\.)*+"?
      | (?P<line>//)[^\n]*+
      | (?P<block>/\*).*?(?:\*/|\Z)
    """,
    re.DOTALL | re.VERBOSE,
)
"""Names, strings and comments, as the lexer delimits them. The group is the opening delimiter."""
_CLOSERS: Final = {"single": "'", "double": '"', "line": "", "block": "*/"}
_URL: Final = re.compile(r"""\w{1,10}://[^\s'"\\]*+""")
_KEYWORD: Final = re.compile(
    r"""(?:\b|(?<=\\[nt]))(?:SET|PLAINTEXT|ENCRYPTED)(?:\s|\\[nrt])+PASSWORD\b
        (?!\s*+(?:[.=:+\[]|CHANGE\s++(?:NOT|REQUIRED)\b))  # not a variable, and not an option
      | (?:\*/|^)[^\S\n]*+PASSWORD\b(?=\s*+(?:['"$/\\]|FROM\b))  # a comment precedes it
      | \bdbms\.security\.(?:createUser|change(?:User)?Password)\b
    """,
    re.IGNORECASE | re.MULTILINE | re.VERBOSE,
)
"""The keywords that may precede a password, in any text."""
_COMMAND: Final = re.compile(r"(?i)(?:CREATE|REPLACE|ALTER|CURRENT)\s++USER\b|dbms\.security\.")
_QUOTE: Final = re.compile(r"""\s*+\\*+['"]""")
_QUOTED_OR_PASSWORD: Final = re.compile(
    _QUOTED.pattern
    + r"""| (?P<keyword>(?i:\bPASSWORD\b(?=(?>(?:\s++|//[^\n]*+|/\*.*?\*/)*)(?:['"$]|FROM\b))))""",
    _QUOTED.flags,
)
_CREDENTIALS: Final = (
    "password",
    "secret",
    "token",
    "authorization",
    "credentials",
    "apikey",
    "api_key",
    "api-key",
)
"""How the names of keys with secrets end."""
_CREDENTIAL_KEY: Final = re.compile(
    rf"""(?i)(?:{"|".join(_CREDENTIALS)})`?\s*+:\s*+s?(?=\\*+['"])"""
)
_PLUS: Final = re.compile(r"\s*+\+\s*+[sS]?")
_NAMESPACED_CALL: Final = re.compile(r"\.\w++`?\s*+\(")
_CALL: Final = re.compile(r"(?i)(?<![\w.])(?:CALL\s++)?([\w.]++)\(")
_MAY_TAKE_SECRETS: Final = re.compile(r"(?i)\b(?:USER|CALL|OPTIONS)\s|[\w`]\(|\.\w++\s++\(")
_PASSWORD: Final = re.compile(r"(?<![.$])PASSWORD", re.IGNORECASE)
_VERSION: Final = r"(?<![\w$.])(?i:CYPHER)\s++\d\d?(?:\.\d\d?)?\b"
_LITERAL: Final = re.compile(
    f"{_QUOTED.pattern} | {_VERSION}"
    r"""| (?P<bare>(?<![\w$])\d\w*+(?:\.\d\w*+)?(?:(?<=[eE])[-+]\d\w*+)?
                   | (?<![\w$.])(?i:true|false)\b)""",
    _QUOTED.flags,
)
_BEFORE_VALUES: Final = re.compile(rf"(?:{_VERSION}|[^\W\d]\w*+|[\s(),.:$*-]++){{0,1000}}")
"""Words and punctuation, up to the first quote, number, comparison, list or map."""


def masked(text: str, *, literals: bool = False) -> str:
    """Return the text of a statement that has parsed, without its secrets.

    >>> masked("ALTER USER ada SET PASSWORD 'secret' SET STATUS ACTIVE")
    "ALTER USER ada SET PASSWORD '******' SET STATUS ACTIVE"
    >>> masked("MATCH (p1 {name: 'Ada'}) SET p1.salary = 1.5e+5", literals=True)
    "MATCH (p1 {name: '******'}) SET p1.salary = ******"
    """
    if literals:
        return _LITERAL.sub(partial(_blanked, text), with_plain_quotes(text))
    return _masked_from(text, _password_offset(text))


def masked_unparsed(
    text: str, *, literals: bool = False, is_defined: Callable[[str], bool] = lambda _: False
) -> str:
    """Like :func:`masked`, for a text that never ran. Its keywords and quotes may be wrong.

    It may call a procedure that only another database has, so any of its strings may be a secret.
    That does not hold for a call of a name that ``is_defined``.
    """
    text = text[:UNPARSED_CHARACTERS_MAX]
    if keyword := _PASSWORD.search(text):
        text = f"{text[: keyword.end()]} {REDACTED}"
    if literals and (start := _BEFORE_VALUES.match(text)):
        return masked(start[0], literals=True) + (REDACTED if start.end() < len(text) else "")
    rest = _CALL.sub(lambda call: " " if is_defined(call[1]) else call[0], text)
    return _without_url_secrets(_masked_from(text, 0 if _MAY_TAKE_SECRETS.search(rest) else None))


def masked_value(value: str) -> str:
    """Return a text that is no statement, up to a password that it may set."""
    keyword = _KEYWORD.search(value)
    return f"{value[: keyword.end()]} {REDACTED}" if keyword and value[keyword.end() :] else value


def masked_passwords(text: str) -> str:
    """Like :func:`masked`, but keep URLs and keys: programs search a listing for their own text."""
    return _masked_from(text, _password_offset(text), only_passwords=True)


def may_set_password(text: str) -> bool:
    """Test any text, even a malformed one. Such a text is neither cached nor quoted in an error."""
    folded = text.casefold()  # the search alone would hold the event loop for 50 ms a MiB
    return ("password" in folded or "createuser" in folded) and bool(_KEYWORD.search(text))


def sets_password(text: str) -> bool:
    """Test a statement that has parsed."""
    return _password_offset(text) is not None


def _password_offset(text: str) -> int | None:
    """Return the offset from which the strings of a statement may be part of a password."""
    if not may_set_password(text):
        return None
    has_command = _COMMAND.search(text) is not None
    for token in _QUOTED_OR_PASSWORD.finditer(with_plain_quotes(text)):
        if token.lastgroup == "keyword":
            return token.end()
        if token.lastgroup in ("single", "double"):
            for keyword in _KEYWORD.finditer(text, token.start(), token.end()):
                if has_command or _QUOTE.match(text, keyword.end(), token.end() - 1):
                    return keyword.end()
    return None


def _credential_offsets(text: str) -> set[int]:
    """Return where the strings of keys such as ``token`` begin, if a call may receive them."""
    if "." in text and _NAMESPACED_CALL.search(text):
        folded = text.casefold()
        if any(word in folded for word in _CREDENTIALS):
            return {key.end() for key in _CREDENTIAL_KEY.finditer(text)}
    return set()


def _blanked(text: str, token: re.Match[str]) -> str:
    if (kind := token.lastgroup) is None:
        return token[0]
    if kind == "bare":
        return REDACTED
    opener, _, closer = _delimited(text, token, kind)
    return opener + REDACTED + (closer or _CLOSERS[kind])


def _delimited(text: str, token: re.Match[str], kind: str) -> tuple[str, str, str]:
    """Split a string or comment. Its delimiters are those of ``text``, so they may be braces."""
    start = token.end(kind)
    content = token.string[start : token.end()].removesuffix(_CLOSERS[kind])
    return text[token.start() : start], content, text[start + len(content) : token.end()]


def _masked_from(text: str, offset: int | None, *, only_passwords: bool = False) -> str:
    """Blank the strings and comments from ``offset`` on, and remove the secrets of the others."""
    credentials = set() if only_passwords else _credential_offsets(text)
    if offset is None and not (credentials or "://" in text or may_set_password(text)):
        return text

    hidden_depth = 0
    """The open placeholders within an interpolated string whose rest is secret."""

    def mask(token: re.Match[str]) -> str:
        nonlocal hidden_depth
        if (kind := token.lastgroup) is None:
            return token[0]
        start = token.end(kind)
        opener, content, closer = _delimited(text, token, kind)
        if hidden_depth or token.start() in credentials:
            hidden_depth += (closer == "{") - (opener == "}" and hidden_depth > 0)
            content = REDACTED
            if plus := _PLUS.match(text, token.end()):
                credentials.add(plus.end())
        elif offset is not None and offset < token.end():
            content = text[start:offset] + REDACTED
        elif kind in ("line", "block") and (keyword := _KEYWORD.search(content)):
            content = content[: keyword.end()] + REDACTED
        elif closer == "{" and not only_passwords and (url := _URL.search(content)):
            hidden_depth = 1
            if url.end() == len(content) and "/" not in url[0].partition("://")[2]:
                content = content[: url.start() + url[0].index("://")] + "://" + REDACTED
        return opener + (content if only_passwords else _masked_content(content)) + closer

    return _QUOTED.sub(mask, with_plain_quotes(text))


def _masked_content(content: str) -> str:
    """Mask a value or a comment. It may be a URL, or a statement for a procedure."""
    if credentials := _credential_offsets(content):
        content = content[: min(credentials)] + REDACTED
    return name_of(content) if _URL.match(content) else _without_url_secrets(content)


def _without_url_secrets(text: str) -> str:
    return _URL.sub(lambda url: name_of(url[0]), text) if "://" in text else text
