"""Paged transfer of a large transaction to its home's leader.

The request carries the item without its read and write sets, and the home fetches those page by
page. No frame is large enough to delay a heartbeat, and the home keeps nothing for a sender that
has failed.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain
from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.common.types import NodeId, Partition
from cluster_core.errors import NoLeader, OutcomeUnknown
from cluster_core.graph.evaluation.parts import WriteSet
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.messaging.rpc import Rpc, decoded
from cluster_core.txn.items import TransactionItem

__all__ = ["PagedItems"]

PAGE_BYTES: Final = 1 << 20
"""A page ends with the set that reaches this size."""

_Placed = tuple[Partition, ReadSet | WriteSet]

_decode_page = message_decoder(list[_Placed])
_decode_offer = message_decoder(int)


class PagedItems:
    """Offers the sets of this server's large transactions, and fetches those of others."""

    def __init__(self, rpc: Rpc) -> None:
        self._rpc = rpc
        self._offers: dict[int, Iterator[_Placed]] = {}
        rpc.handle("transact.page", self._serve_page)

    @contextmanager
    def offering(self, item: TransactionItem) -> Iterator[tuple[TransactionItem, int]]:
        """Yield the item to send, and the number of the offer for its sets, or 0 if it is whole."""
        if not item.segmented:
            yield item, 0
            return
        offer = self._rpc.new_id()
        self._offers[offer] = chain(item.read_set, item.write_sets)
        try:
            yield replace(item, read_set=[], write_sets=[]), offer
        finally:
            del self._offers[offer]

    async def _serve_page(self, peer: NodeId, body: bytes) -> bytes:
        """Return the next page, which is empty at the end. Requests arrive at most once."""
        sets = self._offers.get(_decode_offer(body))
        if sets is None:
            raise NoLeader("the sender no longer waits for this transaction")
        page: list[msgspec.Raw] = []
        size = 0
        for one in sets:
            page.append(msgspec.Raw(encode_message(one)))
            if (size := size + len(page[-1])) >= PAGE_BYTES:
                break
        return encode_message(page)

    async def complete(
        self, item: TransactionItem, peer: NodeId, offer: int, deadline: float
    ) -> None:
        """Add all offered sets to ``item``, or raise NoLeader."""
        while page := await self._fetch(peer, offer, deadline):
            for partition, one in page:
                if isinstance(one, ReadSet):
                    item.read_set.append((partition, one))
                else:
                    item.write_sets.append((partition, one))

    async def _fetch(self, peer: NodeId, offer: int, deadline: float) -> list[_Placed]:
        try:
            body = encode_message(offer)
            answer = await self._rpc.request(peer, "transact.page", body, deadline=deadline)
            return decoded(answer, _decode_page)
        except OutcomeUnknown as error:
            raise NoLeader(error.detail) from error  # nothing is executed yet
