"""Tests Bolt version negotiation."""

import pytest

from kotoba_server.bolt.framing import Version
from kotoba_server.bolt.handshake import MAGIC, SPOKEN, Handshake

WITH_MANIFEST = MAGIC + bytes.fromhex("000001ff 00080805 00020404 00000003")


@pytest.mark.parametrize(
    ("offers", "agreed"),
    [
        ("000002ff 00080805 00020404 00000003", Version(5, 8)),
        ("00080805 000001ff 00020404 00000003", Version(5, 8)),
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
    handshake = Handshake()
    assert handshake.feed(MAGIC + bytes.fromhex(offers)) == bytes(agreed or Version(0, 0))
    assert (handshake.version, handshake.is_refused) == (agreed, agreed is None)


def test_a_manifest_lists_the_versions_and_no_capabilities() -> None:
    handshake = Handshake()
    manifest = handshake.feed(WITH_MANIFEST)
    assert manifest.startswith(bytes.fromhex("000001ff 0f 00000106 00000006 00000805"))
    assert (len(manifest), manifest[-1]) == (4 + 1 + 4 * 15 + 1, 0)
    assert (handshake.version, handshake.is_refused) == (None, False)


@pytest.mark.parametrize("version", SPOKEN, ids=str)
def test_a_client_chooses_from_the_manifest_in_any_fragmentation(version: Version) -> None:
    said = WITH_MANIFEST + bytes(version) + b"\0"
    whole, bytewise = Handshake(), Handshake()
    assert whole.feed(said + b"hello") == b"".join(bytewise.feed(bytes([byte])) for byte in said)
    assert (whole.version, bytewise.version, whole.unread) == (version, version, b"hello")


@pytest.mark.parametrize("choice", ["00000000 00", "00000505 00", "00010106 00", "00000106 01"])
def test_a_choice_that_the_manifest_does_not_offer_is_refused(choice: str) -> None:
    handshake = Handshake()
    handshake.feed(WITH_MANIFEST)
    assert handshake.feed(bytes.fromhex(choice)) == b""
    assert (handshake.version, handshake.is_refused) == (None, True)
