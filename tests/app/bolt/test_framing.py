"""Tests Bolt chunking."""

import pytest

from cluster_core.errors import TooLarge
from kotoba_server.bolt.framing import CHUNKS_AT_ONCE_MAX, Chunks, Violation, chunked


@pytest.mark.parametrize("piece", [1_000, 1 << 20])
def test_messages_are_reassembled_from_any_fragmentation(piece: int) -> None:
    messages = [b"a", b"b" * 0xFFFF, b"c" * 200_000]
    data = b"\0\0".join(map(chunked, messages))
    chunks, found = Chunks(), []
    for at in range(0, len(data), piece):
        chunks.feed(data[at : at + piece])
        while (message := chunks.next(200_000)) is not None:
            found.append(message)
    assert (found, chunks.size) == (messages, 0)


def test_an_oversized_message_is_refused_before_it_is_fully_received() -> None:
    chunks = Chunks()
    chunks.feed(b"\x00\x0b")
    with pytest.raises(TooLarge):
        chunks.next(10)


@pytest.mark.parametrize("chunk", [b"\0\0", b"\0\1a"])
def test_a_flood_of_tiny_chunks_is_refused(chunk: bytes) -> None:
    chunks = Chunks()
    chunks.feed(chunk * CHUNKS_AT_ONCE_MAX)
    with pytest.raises(Violation):
        chunks.next(1 << 20)
