"""Wire format of the peer handshake: paths, hello messages and problem documents."""

from typing import TYPE_CHECKING, Any, Final

import msgspec

from cluster_core.common.ports import Hello
from cluster_core.errors import KotobaError, NoNode, error_from_fields
from cluster_core.topology.membership.handshake import Welcome

if TYPE_CHECKING:
    import httpx

__all__ = [
    "CALL",
    "HELLO",
    "NODE_HEADER",
    "STREAM",
    "decode_hello",
    "decode_welcome",
    "encode",
    "error_of",
    "port_of",
    "problem_of",
]

HELLO: Final = "/internal/v1/hello"
STREAM: Final = "/internal/v1/stream"
CALL: Final = "/internal/v1/call/"

NODE_HEADER: Final = "kotoba-node"
"""Names the sender of a stream."""

encode = msgspec.msgpack.Encoder().encode
decode_hello = msgspec.msgpack.Decoder(Hello).decode
decode_welcome = msgspec.msgpack.Decoder(Welcome).decode


def problem_of(error: KotobaError) -> dict[str, Any]:
    """The problem document (RFC 9457) of ``error``."""
    return {"type": "about:blank", "title": error.title, "status": error.status, **error.fields()}


def port_of(url: httpx.URL) -> int:
    """Return the port, which httpx omits when it is the scheme's default."""
    return url.port or (443 if url.scheme == "https" else 80)


def error_of(response: httpx.Response) -> KotobaError:
    """Rebuild the error from a peer's response."""
    try:
        fields = response.json()
    except ValueError:
        fields = None
    if not isinstance(fields, dict) or "code" not in fields:
        where = f"{response.request.url.host}:{port_of(response.request.url)}"
        return NoNode(f"{where} returned status {response.status_code} and is not a cluster server")
    for name in ("type", "title", "status"):
        fields.pop(name, None)
    return error_from_fields(fields)
