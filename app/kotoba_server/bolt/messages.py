"""Bolt messages: typed requests, and encoded responses.

Unused fields are ignored, as the protocol requires.
"""

import sys
from functools import partial
from typing import Annotated, Any, ClassVar, Final, Literal, NoReturn

import msgspec

from kotoba_server.bolt.framing import Violation, chunked
from kotoba_server.bolt.packstream import Structure, pack, structure_head
from kotoba_server.gateway.transaction_options import NotificationFilter

__all__ = [
    "IGNORED",
    "RECORD_HEAD",
    "RESET",
    "Begin",
    "Commit",
    "Discard",
    "Goodbye",
    "Greeting",
    "Hello",
    "Logoff",
    "Logon",
    "NotificationOptions",
    "Options",
    "Pull",
    "Request",
    "Reset",
    "Rollback",
    "Route",
    "RowRange",
    "Run",
    "Telemetry",
    "Token",
    "failure",
    "request_of",
    "success",
]

BOOKMARKS_MAX: Final = 1_000
"""A driver sends one for each of its sessions that wrote concurrently."""

Bookmarks = Annotated[list[str], msgspec.Meta(max_length=BOOKMARKS_MAX)]


class Token(msgspec.Struct, frozen=True):
    """Authentication token: a user's name and password, or an API key with any name or none."""

    scheme: str = "none"
    principal: Any = None
    credentials: str | None = None


class NotificationOptions(msgspec.Struct, frozen=True):
    """A notification filter. Categories are called classifications from 5.6 on."""

    notifications_minimum_severity: Literal["OFF", "WARNING", "INFORMATION"] | None = None
    notifications_disabled_categories: list[str] | None = None
    notifications_disabled_classifications: list[str] | None = None

    def filter_over(self, default: NotificationFilter) -> NotificationFilter:
        if (disabled := self.notifications_disabled_classifications) is None:
            disabled = self.notifications_disabled_categories
        return default.overridden(self.notifications_minimum_severity, disabled)


class Greeting(NotificationOptions, frozen=True):
    """Options of a connection."""

    user_agent: Any = None
    """The application may replace it. By default it starts with the driver's name."""
    bolt_agent: Any = None
    """From 5.3 on, a map whose ``product`` is the driver's name and version."""
    principal: Any = None
    credentials: str | None = None
    """Used up to 5.0, with ``principal``. Later versions authenticate with LOGON."""
    patch_bolt: list[str] | None = None
    """The changes to 4.3 and 4.4 that the client understands."""

    @property
    def driver(self) -> str:
        """The name of the driver, such as ``neo4j-python``, or an empty string."""
        agent = self.bolt_agent
        product = agent.get("product") if isinstance(agent, dict) else self.user_agent
        return product.partition("/")[0] if isinstance(product, str) else ""


class Options(NotificationOptions, frozen=True):
    """Options of an explicit or auto-commit transaction."""

    bookmarks: Bookmarks | None = None
    tx_timeout: Annotated[int, msgspec.Meta(ge=0)] | None = None
    """Milliseconds; 0 means the maximum allowed."""
    mode: Literal["r", "w"] | None = None
    db: str | None = None
    imp_user: str | None = None
    tx_metadata: dict[str, Any] | None = None
    tx_type: Any = None
    """JDBC begins its auto-commit transactions with ``IMPLICIT``."""


class RowRange(msgspec.Struct, frozen=True):
    """Selects ``n`` rows (-1: all) of the result ``qid`` (-1: the latest)."""

    n: Annotated[int, msgspec.Meta(ge=-1)]
    qid: int = -1


class Request(msgspec.Struct, array_like=True, frozen=True, forbid_unknown_fields=True):
    """Base class of client messages."""

    name: ClassVar[str]

    def __init_subclass__(cls) -> None:
        cls.name = cls.__name__.upper()


class Hello(Request, frozen=True):
    greeting: Greeting


class Logon(Request, frozen=True):
    token: Token


class Logoff(Request, frozen=True):
    pass


class Goodbye(Request, frozen=True):
    pass


class Reset(Request, frozen=True):
    pass


class Run(Request, frozen=True):
    statement: str
    parameters: dict[str, Any]
    options: Options


class Pull(Request, frozen=True):
    wanted: RowRange


class Discard(Request, frozen=True):
    wanted: RowRange


class Begin(Request, frozen=True):
    options: Options


class Commit(Request, frozen=True):
    pass


class Rollback(Request, frozen=True):
    pass


class Route(Request, frozen=True):
    context: dict[str, Any]
    bookmarks: Bookmarks | None
    options: Options | str | None
    """In 4.3, the name of the database."""


class Telemetry(Request, frozen=True):
    api: int


_REQUESTS: Final[dict[int, type[Request]]] = {
    0x01: Hello,
    0x02: Goodbye,
    0x0F: Reset,
    0x10: Run,
    0x11: Begin,
    0x12: Commit,
    0x13: Rollback,
    0x2F: Discard,
    0x3F: Pull,
    0x54: Telemetry,
    0x66: Route,
    0x6A: Logon,
    0x6B: Logoff,
}

RESET: Final = b"\xb0\x0f"
"""The encoded RESET message, which is recognized without decoding as it is queued."""


def request_of(message: Structure) -> Request:
    """Convert a decoded message to a typed request. Raises Violation."""
    kind = _REQUESTS.get(message.tag)
    if kind is None:
        raise Violation(f"Unknown message type {message.tag:02X}")
    try:
        return msgspec.convert(message.fields, kind)
    except msgspec.ValidationError as error:
        raise Violation(f"Invalid {kind.name} message: {error}") from None


# Responses, chunked for sending.

_SUCCESS, _RECORD, _IGNORED, _FAILURE = 0x70, 0x71, 0x7E, 0x7F

RECORD_HEAD: Final = structure_head(Structure(_RECORD, [[]]))
"""The start of a RECORD message. The list of a row's values follows."""
IGNORED: Final = chunked(structure_head(Structure(_IGNORED, [])))


def _response(head: bytes, metadata: dict[str, Any]) -> bytes:
    out = bytearray(head)
    for _ in pack((metadata,), out, _no_structure, sys.maxsize):
        pass  # too short to need yielding
    return chunked(out)


def _no_structure(value: object) -> NoReturn:
    raise TypeError(f"metadata cannot hold a {type(value).__name__}")


success: Final = partial(_response, structure_head(Structure(_SUCCESS, [{}])))
failure: Final = partial(_response, structure_head(Structure(_FAILURE, [{}])))
