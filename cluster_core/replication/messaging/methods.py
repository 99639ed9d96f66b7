"""RPC method declarations: a name, the types of request and response, and the delivery rules.

A method is declared once, beside its handler, and both ends use the declaration::

    _PUT: Final = Method("pins.put", _PinRequest, PinTable)

    rpc.serve(_PUT, self._serve_put)  # async (peer, _PinRequest) -> PinTable
    table = await rpc.call(server, _PUT, _PinRequest(...), deadline)

A type travels as msgpack, and is validated when it arrives. A :class:`Codec` in its place chooses
another encoding, such as ``encode_message`` for property values. Names and encodings are the wire
protocol, so a release never changes them.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import msgspec

__all__ = ["EMPTY", "RAW", "TEXT", "Codec", "Method"]


_encode: Final = msgspec.msgpack.Encoder().encode


@dataclass(frozen=True, slots=True)
class Codec[T]:
    """The encoding of a body. ``decode`` raises one of ``UNREADABLE`` for a malformed one."""

    encode: Callable[[T], bytes]
    decode: Callable[[bytes], T]

    @staticmethod
    def msgpack(schema: object) -> Codec[Any]:
        """The default codec. Name it for a union or ``Literal``, which is not a class."""
        return Codec(_encode, msgspec.msgpack.Decoder(schema).decode)

    @staticmethod
    def optional[ResponseT](schema: type[ResponseT]) -> Codec[ResponseT | None]:
        """Like :meth:`msgpack`, with an empty body for None."""
        decode = msgspec.msgpack.Decoder(schema).decode
        return Codec(
            lambda value: b"" if value is None else _encode(value),
            lambda body: decode(body) if body else None,
        )

    @staticmethod
    def unsigned(size: int) -> Codec[int]:
        """A big-endian integer of ``size`` bytes."""

        def decode(body: bytes) -> int:
            if len(body) > size:
                raise msgspec.ValidationError(f"an integer has more than {size} bytes")
            return int.from_bytes(body)

        return Codec(lambda value: value.to_bytes(size), decode)


EMPTY: Final[Codec[None]] = Codec(lambda _: b"", lambda _: None)
RAW: Final[Codec[bytes]] = Codec(bytes, bytes)
TEXT: Final[Codec[str]] = Codec(str.encode, bytes.decode)


class Method[RequestT, ResponseT]:
    """An RPC method, for :meth:`PeerRpc.serve` and :meth:`PeerRpc.call`.

    - ``cancellable``: the handler is interrupted when its caller stops waiting.
    - ``probed``: a cancellable call that may take long fails within a second or two if its request
      or response is lost.
    - ``timeless``: the frames carry no clock.
    - ``read_only``: the handler changes nothing, so a lost response raises NoLeader ("not
      executed") instead of OutcomeUnknown, and :meth:`Router.at_leader` retries.
    """

    def __init__(
        self,
        name: str,
        request: type[RequestT] | Codec[RequestT],
        response: type[ResponseT] | Codec[ResponseT],
        *,
        cancellable: bool = False,
        probed: bool = False,
        timeless: bool = False,
        read_only: bool = False,
    ) -> None:
        self.name = name
        self.request: Codec[RequestT] = _codec(request)
        self.response: Codec[ResponseT] = _codec(response)
        self.cancellable = cancellable
        self.probed = probed
        self.timeless = timeless
        self.read_only = read_only


def _codec(schema: object) -> Codec[Any]:
    return schema if isinstance(schema, Codec) else Codec.msgpack(schema)
