"""Tests Bolt version negotiation and chunking."""

import pytest

from cluster_core.errors import TooLarge
from kotoba_server.bolt.framing import (
    CHUNKS_AT_ONCE_MAX,
    Chunks,
    Version,
    Violation,
    agree,
    chunked,
)


@pytest.mark.parametrize(
    ("offers", "agreed"),
    [
        ("000001ff 00080805 00020404 00000003", Version(5, 8)),
        ("00040405 00020404 00000104 00000003", Version(5, 4)),
        ("00050505 00000000 00000000 00000000", Version(5, 4)),
        ("00000005 00000805 00000000 00000000", Version(5, 0)),
        ("00020404 00000104 00000004 00000003", Version(4, 4)),
        ("00030304 00000004 00000003 00000000", Version(4, 3)),
        ("00000104 00000004 00000000 00000000", Version(4, 1)),
        ("00000003 00000002 00000001 00000000", None),
    ],
)
def test_the_first_supported_version_offer_is_chosen(offers: str, agreed: Version | None) -> None:
    assert agree(bytes.fromhex(offers)) == agreed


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
