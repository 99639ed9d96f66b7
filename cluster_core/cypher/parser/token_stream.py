"""Token stream: a cursor over the tokens, with the primitives of recursive-descent parsing.

The parser never backtracks, so it takes linear time. Where an opening bracket is ambiguous, it
looks at the token after the matching closing bracket.
"""

from collections.abc import Callable, Iterator
from typing import Final

from cluster_core.cypher.errors import CypherError, syntax_error
from cluster_core.cypher.masking import may_set_password
from cluster_core.cypher.parser.expressions import Placed, Variable
from cluster_core.cypher.parser.lexer import END, Token, tokens_of
from cluster_core.cypher.parser.unsupported import advice_at

__all__ = ["NESTING_MAX", "TokenStream", "too_deep"]

NESTING_MAX: Final = 100
"""Maximum nesting depth of expressions. A level uses up to six of Python's 1,000 stack frames."""
SUBQUERY_NESTING: Final = 5
"""The number of nesting levels that a subquery counts as."""
_LOOKAHEAD: Final = 4


def too_deep(offset: int) -> CypherError:
    message = f"this is nested too deeply: at most {NESTING_MAX} levels; name a part with WITH"
    return syntax_error("NestedTooDeeply", message, offset)


class TokenStream:
    def __init__(self, text: str, tokens_max: int) -> None:
        self.text = text
        self.tokens = tokens_of(text, tokens_max)
        self.tokens += self.tokens[-1:] * _LOOKAHEAD
        self.keys = [token.key for token in self.tokens]
        self.position = 0
        self.depth = 0
        self.is_secret = False
        """True in a command on a user, where any misplaced token may be a password."""
        self.variables: set[str] = set()
        """The names of the variables so far, of any scope."""
        self.closing = _closing(self.keys)
        """Maps the position of each opening bracket to that of its closing bracket."""

    @property
    def key(self) -> str:
        return self.keys[self.position]

    @property
    def token(self) -> Token:
        return self.tokens[self.position]

    def take(self) -> Token:
        self.position += 1
        return self.tokens[self.position - 1]

    def sees(self, *keys: str) -> bool:
        return tuple(self.keys[self.position : self.position + len(keys)]) == keys

    def accept(self, key: str, *more: str) -> bool:
        """Consume these tokens if all of them come next."""
        if self.keys[self.position] != key or (more and not self.sees(key, *more)):
            return False
        self.position += 1 + len(more)
        return True

    def expect(self, *keys: str) -> None:
        for key in keys:
            if not self.accept(key):
                raise self.unexpected(f"`{key}`")

    def name(self, what: str = "a name") -> str:
        if not self.token.is_name or not self.token.text:
            raise self.unexpected(what)
        return self.take().text

    def whole(self, name: str) -> str:
        """Return the name just consumed, unless the text continues it with punctuation."""
        if self.text.startswith(("-", "."), self.tokens[self.position - 1].end):
            raise self.refusal("a name with a dash or a dot needs backticks, as in `my-name`")
        return name

    def variable(self) -> Variable:
        token = self.token
        self.variables.add(token.text)
        return Variable(self.name("a variable"), start=token.start, end=token.end)

    def separated[T](self, read: Callable[[], T], by: str = ",") -> list[T]:
        """Parse one or more items separated by ``by``."""
        found = [read()]
        while self.accept(by):
            found.append(read())
        return found

    def until[T](self, closing: str, read: Callable[[], T]) -> list[T]:
        """Parse zero or more comma-separated items and the closing bracket."""
        found = [] if self.key == closing else self.separated(read)
        if not self.accept(closing):
            raise self.unexpected(f"`,` or `{closing}`")
        return found

    def placed[P: Placed](self, tree: P, start: int) -> P:
        """Set the source span of ``tree``, from ``start`` to the last consumed token."""
        tree.start, tree.end = start, self.tokens[self.position - 1].end
        return tree

    def descend(self, levels: int = 1) -> None:
        self.depth += levels
        if self.depth > NESTING_MAX:
            raise too_deep(self.token.start)

    def directly_inside(self, opening: int) -> Iterator[int]:
        """Yield the positions inside a pair of brackets, skipping the contents of nested ones."""
        position, end = opening + 1, self.closing.get(opening, opening)
        while position < end:
            yield position
            position = self.closing.get(position, position) + 1

    def unexpected(self, wanted: str) -> CypherError:
        token = self.token
        if self.is_secret or may_set_password(self.text[: token.end]):
            return self.refusal(f"expected {wanted}")
        text = self.text[token.start : token.end][:40]
        found = "the end" if token.key == END else f"`{text}`"
        advice = advice_at(self.keys, self.position)
        error = self.refusal(f"expected {wanted}, but found {found}{advice}")
        return error.worded(f"Invalid input '{text}'")

    def refusal(self, message: str, reason: str = "UnexpectedSyntax") -> CypherError:
        return syntax_error(reason, message, self.token.start)

    def unsupported(self, message: str) -> CypherError:
        return self.refusal(message, "UnsupportedFeature")


def _closing(keys: list[str]) -> dict[int, int]:
    partners: dict[int, int] = {}
    unclosed: list[int] = []
    for position, key in enumerate(keys):
        if key in {"(", "[", "{"}:
            unclosed.append(position)
        elif key in {")", "]", "}"} and unclosed:
            partners[unclosed.pop()] = position
    return partners
