"""Parser of Java's regular expressions that writes the equivalent pattern for RE2.

Nothing is passed through: every character class becomes explicit ranges and every flag is applied
here, because the two dialects read much of the same syntax differently. A construct without an
exact equivalent is refused. A translation for matching a whole string has no groups and no
reluctant quantifiers, so searching needs one of its own.

For ``backtracking.py``, the same parser also accepts what RE2 lacks.
"""

import re
from typing import Final, NamedTuple

from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.regex import charsets
from cluster_core.cypher.regex.anchors import LINE_TERMINATORS, Anchors, as_look_around
from cluster_core.cypher.regex.charsets import CharSet

__all__ = ["LOOK_AROUND", "Translation", "parse_for_backtracking", "refusal", "translate"]

LOOK_AROUND: Final = ("(?=", "(?!", "(?<=", "(?<!")
_DEPTH_MAX: Final = 50
"""Maximum nesting depth of groups and classes, since the parser is recursive."""
_RANGES_MAX: Final = 20_000
"""Ranges of code points that one translation may handle, at a few microseconds each."""
_NOTHING: Final = r"[^\x00-\x{10ffff}]"
_LINE_START: Final = "(?m:^)"
_ASSERTIONS: Final = frozenset((_LINE_START, "(?m:$)", r"\A", r"\z", r"\b", r"\B"))
_CONTROLS: Final = {"t": 9, "n": 10, "f": 12, "r": 13, "a": 7, "e": 27}
_QUOTED: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)
_QUANTIFIER: Final = r"[*+?]|\{([0-9]{1,9})(?:,[0-9]{0,9})?\}"


class Translation(NamedTuple):
    pattern: str
    anchors: Anchors
    work: int
    """About the microseconds that the translation took."""
    group_numbers: dict[str, int]
    """The number of each named group."""

    def for_empty_text(self) -> str:
        """In Java, no line starts in an empty text."""
        return self.pattern.replace(_LINE_START, _NOTHING)


def translate(pattern: str, *, searching: bool = False) -> Translation:
    """Raises CypherError for a pattern that is invalid or has no equivalent."""
    parser = _Parser(pattern, searching=searching, backtracking=False)
    parts = parser.parse()
    padding = r"\C" if parser.anchors.need_padding else ""
    written = (it if isinstance(it, str) else f"(?:{padding}{_class(it)}{padding})" for it in parts)
    text = "".join(written)
    return Translation(text, parser.anchors, parser.work, parser.names)


def parse_for_backtracking(pattern: str) -> tuple[_Parts, dict[str, int], int]:
    """Return the parts, the numbers of the named groups, and the work. Raises CypherError."""
    parser = _Parser(pattern, searching=True, backtracking=True)
    return parser.parse(), parser.names, parser.work


def refusal(reason: str) -> CypherError:
    return argument_error(f"this regular expression is refused: {reason}")


def _unquoted(match: re.Match[str]) -> str:
    return match[0] if match[1] is None else "".join(rf"\x{{{ord(it):x}}}" for it in match[1])


def _class(chars: CharSet) -> str:
    ranges = "".join(rf"\x{{{low:x}}}-\x{{{high:x}}}" for low, high in chars)
    return f"[{ranges}]" if ranges else _NOTHING


_Parts = list[str | CharSet]
"""Syntax of the engine, and the sets that each match one character."""


class _Parser:
    def __init__(self, text: str, *, searching: bool, backtracking: bool) -> None:
        self.anchors = Anchors()
        self.ranges = 0
        self._text = _QUOTED.sub(_unquoted, text)
        self._at = 0
        self._depth = 0
        self._flags: set[str] = set()
        self._is_searching = searching
        self._is_backtracking = backtracking
        self._is_behind = False
        """True inside a look-behind."""
        self._groups = 0
        self._closed: set[int] = set()
        """The numbers of the groups that have ended."""
        self.names: dict[str, int] = {}
        self._line_breaks = 0
        r"""The number of ``\R`` so far."""

    def parse(self) -> _Parts:
        parts = self.alternatives()
        if self.rest():
            raise refusal("a `)` closes no group")
        return parts

    @property
    def work(self) -> int:
        return 3 * self.ranges + 10 * len(self._text)

    # Reading

    def rest(self) -> str:
        return self._text[self._at :]

    def _take(self, syntax: str) -> re.Match[str] | None:
        if match := re.compile(syntax, re.DOTALL).match(self._text, self._at):
            self._at = match.end()
        return match

    def _sees(self, *prefixes: str) -> bool:
        return self._text.startswith(prefixes, self._at)

    def _skip_comments(self) -> None:
        if "x" in self._flags:
            ends = "\n" if "d" in self._flags else LINE_TERMINATORS
            self._take(rf"(?:[ \t-\r]|#[^{ends}\0]*)*")

    def _descend(self) -> None:
        self._depth += 1
        if self._depth > _DEPTH_MAX:
            raise refusal(f"groups and classes may be nested at most {_DEPTH_MAX} deep")

    def _counted(self, chars: CharSet, work: int = 0) -> CharSet:
        self.ranges += len(chars) + work
        if self.ranges > _RANGES_MAX:
            raise refusal("its character classes are too large")
        return chars

    def _require_backtracking(self, subject: str, *, forward: bool = True) -> None:
        """``forward``: its result depends on the direction. Java reads a look-behind forward, and
        the library backward."""
        if not self._is_backtracking:
            raise refusal(f"{subject} needs backtracking")
        if forward and self._is_behind:
            raise refusal(f"{subject} cannot be inside of a look-behind")

    # Groups and repetition

    def alternatives(self) -> _Parts:
        parts = self._sequence()
        while self._take(r"\|"):
            parts += ["|", *self._sequence()]
        return parts

    def _sequence(self) -> _Parts:
        parts: _Parts = []
        run: list[int] = []
        while True:
            self._skip_comments()
            if self._at == len(self._text) or self._sees("|", ")"):
                return parts + self._literals(run)
            if self._sees("("):  # it may change the flags
                parts += self._literals(run)
                run = []
            line_breaks, is_line_break = self._line_breaks, self._sees(r"\R")
            atom = self._atom()
            if atom is None:
                continue
            quantifier = self._quantifier(atom)
            if quantifier and self._line_breaks > line_breaks and not is_line_break:
                raise refusal(r"\R cannot be in a repeated group; write (?:\r?\n)")
            if isinstance(atom, int) and not quantifier:
                run.append(atom)
                continue
            atom = self._literals([atom]) if isinstance(atom, int) else atom
            parts += self._literals(run) + self._repeated(atom, quantifier, is_line_break)
            run = []

    def _repeated(self, atom: _Parts, quantifier: str, is_line_break: bool) -> _Parts:
        r"""Java never backtracks into an iteration of ``\R``, or of a possessive quantifier."""
        if not quantifier:
            return atom
        is_possessive = quantifier[1:].endswith("+")
        if not (is_possessive or is_line_break):
            return ["(?:", *atom, ")", quantifier]
        self._require_backtracking(r"a possessive quantifier or a repeated \R")
        return ["(?:" if len(atom) == 1 else "(?>", *atom, ")", quantifier]

    def _quantifier(self, atom: int | _Parts) -> str:
        self._skip_comments()
        if (quantifier := self._take(_QUANTIFIER)) is None:
            return ""
        self._skip_comments()
        mode = suffix[0] if (suffix := self._take("[+?]")) else ""
        if mode == "?" and not self._is_searching:
            mode = ""  # the same whole strings match
        # Java stops repeating after an empty iteration, even below the minimum.
        if (
            int(quantifier[1] or 0) > 1
            and not self._is_backtracking
            and isinstance(atom, list)
            and any(isinstance(it, str) and it in _ASSERTIONS for it in atom)
        ):
            raise refusal("an anchor cannot be inside of a counted repetition")
        return re.sub("[0-9]+", lambda number: str(int(number[0])), quantifier[0]) + mode

    def _atom(self) -> int | _Parts | None:
        """Return a literal code point, the parts of another atom, or None for inline flags."""
        if self._take(r"\("):
            return self._group()
        if self._take(r"\["):
            return [self._bracketed()]
        if self._take(r"\."):
            ends = "" if "s" in self._flags else "\n" if "d" in self._flags else LINE_TERMINATORS
            return [charsets.complement(charsets.of(ends))]
        if anchor := self._take(r"[$^]|\\[AzZB]|\\b(?!\{g)"):
            return [self._anchor(anchor[0])]
        if self._take(r"\\R"):
            self._line_breaks += 1
            vertical = charsets.predefined("v", unicode=False)
            return ["(?:", charsets.of("\r"), charsets.of("\n"), "|", vertical, ")"]
        if reference := self._take(r"\\(?:([1-9])|k<([a-zA-Z0-9]+)>)"):
            return [self._backreference(*reference.groups())]
        if self._sees("*", "+", "?", "{"):
            raise refusal(f"`{self.rest()[0]}` repeats nothing, or is malformed")
        item = self._character_or_class()
        return item if isinstance(item, int) else [item]

    def _backreference(self, digit: str | None, name: str | None) -> str:
        """A number takes further digits while there is such a group before it."""
        self._require_backtracking("a backreference")
        number = int(digit or self.names.get(name or "", 0))
        while digit and (digit := self.rest()[:1]) in set("0123456789"):
            if 10 * number + int(digit) > self._groups:
                break
            number, self._at = 10 * number + int(digit), self._at + 1
        if number not in self._closed:
            raise refusal("a backreference must come after the end of its group")
        flags = "" if "i" not in self._flags else "iu" if "u" in self._flags else "ia"
        return rf"(?{flags}:\g<{number}>)"

    def _group(self) -> _Parts | None:
        outer, was_behind = self._flags, self._is_behind
        opening = "(" if self._is_searching else "(?:"
        if kind := self._take(r"\?(?:<?[=!]|>)"):
            opening = f"({kind[0]}"
            self._require_backtracking(f"`{opening}`", forward=opening == "(?>")
            self._is_behind = "<" in opening
        elif name := self._take(r"\?<([a-zA-Z][a-zA-Z0-9]*)>"):
            if name[1] in self.names:
                raise refusal(f"two groups are named {name[1]}")
            self.names[name[1]] = self._groups + 1
        elif flags := self._take(r"\?([idmsuxU]*)(?:-([idmsuxU]*))?([:)])"):
            added, removed = (set((it or "").replace("U", "Uu")) for it in flags.group(1, 2))
            self._flags, opening = (outer | added) - removed, "(?:"
            if flags[3] == ")":
                return None
        elif self._sees("?"):
            raise refusal("unknown flag or kind of group after `(?`")
        self._groups += opening == "("
        own = {self._groups} if opening == "(" else set()
        self._descend()
        parts = self.alternatives()
        self._closed |= own
        if not self._take(r"\)"):
            raise refusal("a group is not closed")
        self._flags, self._is_behind, self._depth = outer, was_behind, self._depth - 1
        return [opening, *parts, ")"]

    def _anchor(self, anchor: str) -> str:
        flags = self._flags - {"m"} if anchor == r"\Z" else self._flags
        if self._is_backtracking:
            return as_look_around(anchor, flags)
        if anchor in (r"\A", r"\z"):
            return anchor
        if anchor in (r"\b", r"\B"):
            self.anchors.boundary = _same_mode(self.anchors.boundary, flags & {"U"})
            return anchor
        if anchor == "^":
            if "m" not in flags:
                return r"\A"
            self.anchors.line_start = _same_mode(self.anchors.line_start, flags & {"d"})
            return _LINE_START
        is_last = not self.rest().strip(")") or (self._sees("|") and not self._depth)
        if is_last and not self._is_searching:
            return r"\z"  # nothing after it could consume a line terminator
        self.anchors.line_end = _same_mode(self.anchors.line_end, flags & {"d", "m"})
        return "(?m:$)"

    # Characters and classes

    def _literals(self, points: list[int]) -> _Parts:
        return [self._literal(point, in_run=len(points) > 1) for point in points]

    def _literal(self, point: int, *, in_run: bool = False) -> CharSet:
        if "i" not in self._flags:
            return ((point, point),)
        return charsets.folded_character(point, unicode="u" in self._flags, in_run=in_run)

    def _character_or_class(self) -> int | CharSet:
        if plain := self._take(r"[^\\]"):
            return ord(plain[0])
        if escape := self._take(r"\\([dswhvDSWHV])"):
            return self._counted(charsets.predefined(escape[1], unicode="U" in self._flags))
        if escape := self._take(r"\\([pP])(?:\{([^}]*)\}|([A-Z]))"):
            name, flags = escape[2] or escape[3] or "", self._flags
            chars = charsets.named(name, ignore_case="i" in flags, unicode="U" in flags)
            if not chars:
                raise refusal(
                    f"the class `{escape[0][:50]}` is not supported; use a general category such "
                    r"as \p{L}, or a script such as \p{IsLatin}"
                )
            # The first use of a class scans all code points.
            return self._counted(chars if escape[1] == "p" else charsets.complement(chars), 500)
        return self._escaped_character()

    def _escaped_character(self) -> int:
        if escape := self._take(r"\\([tnfrae]|[^a-zA-Z0-9])"):
            return _CONTROLS.get(escape[1], ord(escape[1]))
        if pair := self._take(r"\\u([dD][89abAB][0-9a-fA-F]{2})\\u([dD][c-fC-F][0-9a-fA-F]{2})"):
            return ord(bytes.fromhex(pair[1] + pair[2]).decode("utf-16-be"))
        if escape := self._take(
            r"\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|x\{0*((?:10|[0-9a-fA-F])?[0-9a-fA-F]{1,4})\})"
        ):
            return int(escape[1] or escape[2] or escape[3], 16)
        # With (?x), Java would read an octal number across white space.
        if "x" not in self._flags and (escape := self._take(r"\\0([0-3][0-7]{2}|[0-7]{1,2})")):
            return int(escape[1], 8)
        if escape := self._take(r"\\c([A-Za-z])"):
            return ord(escape[1]) ^ 0x40
        raise refusal(f"the escape `{self.rest()[:2]}` is malformed or not supported")

    def _bracketed(self) -> CharSet:
        """Parse a class after its ``[``."""
        self._descend()
        negated = self._take(r"\^")
        chars = self._operand(first=True)
        while self._take("&&"):
            chars = self._counted(charsets.intersection(chars, self._operand(first=False)))
        self._take(r"\]")
        self._depth -= 1
        return self._counted(charsets.complement(chars) if negated else chars)

    def _operand(self, *, first: bool) -> CharSet:
        """Parse a union of members, up to ``&&`` or the closing ``]``."""
        members: list[CharSet] = []
        nested = 0
        while not self._sees("&&") and (not self._sees("]") or (first and not members)):
            if self._sees("&") and not first:
                raise refusal(r"write `\&` for an ampersand after `&&`")
            if self._take(r"\["):
                members.append(self._bracketed())
                nested += 1
            else:
                members.append(self._member())
        if not members or (not first and 0 < nested < len(members)):  # Java's versions differ
            raise refusal("put each operand of `&&` in brackets, as in [[a-z]&&[^b]]")
        return charsets.union(members)

    def _member(self) -> CharSet:
        if self._sees(r"\v-"):
            raise refusal(r"write \x0B for a vertical tab in a range")
        low = self._in_class()
        if not isinstance(low, int):
            return low
        if not self._take(r"-(?![\[\]])"):
            return self._literal(low)
        high = self._in_class()
        if not isinstance(high, int) or high < low:
            raise refusal("a range of characters is malformed")
        if "i" not in self._flags:
            return ((low, high),)
        unicode = "u" in self._flags
        work = min(high - low, 1_500) if unicode else 0
        return self._counted(charsets.folded_range(low, high, unicode=unicode), work)

    def _in_class(self) -> int | CharSet:
        if self._at == len(self._text):
            raise refusal("a character class is not closed")
        if "x" in self._flags and self._sees(*" \t\n\x0b\f\r#"):
            raise refusal("with (?x), escape white space and `#` in a character class")
        return self._character_or_class()


def _same_mode(before: str | None, flags: set[str]) -> str:
    """Return the flags of an anchor. The text is padded once, so all of a kind must agree."""
    mode = "".join(sorted(flags))
    if before not in (None, mode):
        raise refusal("the same anchor is used with different flags")
    return mode
