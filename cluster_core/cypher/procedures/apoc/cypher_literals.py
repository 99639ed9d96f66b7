"""Names and property values as Cypher text, which evaluates to the same value and to nothing else.

Bytes and links have no literal, so they are calls of ``kotoba.bytes`` and ``kotoba.link``.
"""

import json
import re
from base64 import b64encode
from functools import partial
from typing import Final

from cluster_core.common.cypher_names import backticked_if_needed
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.signatures import Invocation, Records, built_in
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.values import Datum, Kind
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.temporal import Temporal
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Link, value_from_json
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["FUNCTIONS", "literal", "quoted"]

_ESCAPED_BACKTICK: Final = re.compile(r"\\u+0060")
"""Neo4j decodes it even in a quoted name, where it would end the name."""


def quoted(name: str) -> str:
    """Format a label, type or key."""
    if _ESCAPED_BACKTICK.search(name):
        raise argument_error(f"the name {name!r:.256} cannot be written safely in Cypher")
    return backticked_if_needed(name)


def literal(value: Datum) -> str:
    """Format a property value, or a map of them."""
    if value is None or type(value) is str:
        return json.dumps(value, ensure_ascii=False)  # Cypher has the escapes of JSON
    if type(value) is list:
        return f"[{', '.join(map(literal, value))}]"
    if type(value) is dict:
        return f"{{{', '.join(f'{quoted(key)}:{literal(it)}' for key, it in value.items())}}}"
    if type(value) is bytes:
        return f"kotoba.bytes('{b64encode(value).decode()}')"
    if type(value) is Link:
        return f"kotoba.link('{value}')"
    if type(value) is UuidValue:
        return value.text()
    if type(value) is VectorValue:  # with all digits, because a literal is read as a double first
        return value.text(text_of)
    if isinstance(value, Temporal):
        return f"{type(value).__name__.lower()}('{value}')"
    return text_of(value)


async def _decoded(kind: Kind, call: Invocation, text: str | None) -> Records:
    if text is None:
        return [[None]]
    await call.spend(len(text) // 64)
    document = {"/": text if kind is Kind.LINK else {"bytes": text.rstrip("=")}}
    try:
        return [[value_from_json(document)]]
    except InvalidRequest as error:
        raise argument_error(f"this text is not {kind}: {error.detail}") from None


FUNCTIONS: Final = tuple(
    built_in(name, {"text": Kind.STRING}, {"value": kind}, partial(_decoded, kind), description)
    for name, kind, description in (
        ("kotoba.bytes", Kind.BYTES, "Decodes Base64 to bytes."),
        ("kotoba.link", Kind.LINK, "Returns the link for the text of a CID."),
    )
)
