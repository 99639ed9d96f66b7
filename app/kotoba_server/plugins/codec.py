"""The server's encoding of the values of one plugin call.

A plugin can return only elements that the same call has received. One that it has kept from an
earlier call may belong to another database, or be hidden from this caller.
"""

from collections.abc import AsyncGenerator, Sequence
from itertools import chain
from typing import Final

from msgspec import Raw, msgpack

from cluster_core.cypher.errors import ProcedureCallFailed, argument_error
from cluster_core.cypher.procedures import Invocation
from cluster_core.cypher.runtime.context import WITH_ELEMENTS, elements_in, size_of
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.values import decode_extension, encode_extension
from kotoba_server.plugins.protocol import NODE, PAGE_BYTES, PATH, RELATIONSHIP, Reply

__all__ = ["Codec"]

_ELEMENT_WORK: Final = 10
_BYTES_PER_WORK: Final = 64


class Codec:
    def __init__(self, call: Invocation, name: str) -> None:
        self._call, self._name = call, name
        self._sent: dict[tuple[int, str], Element] = {}
        self._copies: dict[Element, msgpack.Ext] = {}

    async def pages(self, rows: Sequence[Sequence[Datum]]) -> AsyncGenerator[list[Raw]]:
        """Encode rows, and yield those of one message at a time."""
        encode = msgpack.Encoder(enc_hook=self._to_extension).encode
        if not WITH_ELEMENTS.isdisjoint(map(type, chain.from_iterable(rows))):
            await self._copy_elements(rows)
        page: list[Raw] = []
        size = 0
        for count, row in enumerate(rows, 1):
            try:
                page.append(Raw(encoded := encode(row)))
            except UnicodeEncodeError:
                raise argument_error(f"{self._name}() cannot take half a surrogate pair") from None
            size += len(encoded)
            if size >= PAGE_BYTES or count == len(rows):
                await self._call.spend(len(page) + size // _BYTES_PER_WORK)
                yield page
                page, size = [], 0
        self._copies.clear()  # A write may outdate them.

    def decode(self, message: bytes) -> Reply:
        reply: Reply = msgpack.decode(message, type=Reply, ext_hook=self._from_extension)
        return reply

    async def _copy_elements(self, rows: Sequence[Sequence[Datum]]) -> None:
        """Encode the elements first, because the encoder can neither load them nor give way."""
        call = self._call
        elements: dict[Element, None] = {}
        for value in {id(value): value for row in rows for value in row}.values():
            for element in elements_in(value):
                if isinstance(element, Relationship):
                    elements[element.source] = elements[element.target] = None
                elements[element] = None
                await call.spend(1)
        await call.load(elements)
        for element in elements:
            element_id = cid_text(call.functions.digest_of(element))
            fields: list[Datum]
            if isinstance(element, Relationship):
                code, fields = RELATIONSHIP, [element.type, element.source, element.target]
            else:
                assert isinstance(element, Node)
                code, fields = NODE, [element.labels or ()]
            copy = self._encode([element_id, *fields, element.remaining_properties()])
            if (code, element_id) not in self._sent:
                call.keep(size_of(element) + len(copy))
            self._sent[code, element_id], self._copies[element] = element, msgpack.Ext(code, copy)
            await call.spend(_ELEMENT_WORK + len(copy) // _BYTES_PER_WORK)

    def _encode(self, value: Datum) -> bytes:
        return msgpack.encode(value, enc_hook=self._to_extension)

    def _to_extension(self, value: Datum) -> msgpack.Ext:
        if isinstance(value, Path):
            return msgpack.Ext(PATH, self._encode([value.nodes, value.relationships]))
        return self._copies[value] if isinstance(value, Element) else encode_extension(value)

    def _from_extension(self, code: int, data: memoryview) -> Datum:
        if code == PATH:
            return Path(*msgpack.decode(data, ext_hook=self._from_extension))
        if code not in (NODE, RELATIONSHIP):
            return decode_extension(code, data)
        if (element := self._sent.get((code, str(data, "utf-8")))) is None:
            raise ProcedureCallFailed(f"{self._name}() used an element from outside this call")
        return element
