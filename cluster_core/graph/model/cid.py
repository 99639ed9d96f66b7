"""Content identifiers (CIDs): conversion between digests, raw CIDs and their text form.

The database's own CIDs are all CIDv1, dag-cbor, sha2-256, so internally the 32-byte digest alone
identifies an entity or a version. The text form is lower-case base32 (``bafyrei…``, 59 characters).
A link in a property value may be any CID.

libipld produces the text in 0.3 µs; ``base64.b32encode`` with trimming takes 5.4 µs.
"""

from collections.abc import Sequence
from typing import Final

from libipld import decode_multibase, encode_multibase

from cluster_core.common.types import Digest
from cluster_core.errors import InvalidRequest

__all__ = [
    "any_cid_text",
    "cid_bytes",
    "cid_text",
    "cid_texts",
    "is_cid",
    "parse_any_cid",
    "parse_cid",
]

PREFIX: Final = b"\x01\x71\x12\x20"
"""Version 1, codec dag-cbor, hash sha2-256, 32 bytes."""

_V0_PREFIX: Final = b"\x12\x20"
_V0_LENGTH: Final = 34
_TEXT_LENGTH: Final = 59


def cid_bytes(digest: Digest) -> bytes:
    """The raw CID of our block with ``digest``."""
    return PREFIX + digest


def cid_text(digest: Digest) -> str:
    """The text of the CID of our block with ``digest``."""
    return encode_multibase("b", PREFIX + digest)


def cid_texts(digests: Sequence[Digest]) -> list[str]:
    """Like :func:`cid_text` for each digest, in one call to the encoder.

    Four bytes pad each CID to 64 characters, of which the last is the ``b`` that begins the next.
    """
    text = encode_multibase("b", PREFIX + (b"\0\0\0\1" + PREFIX).join(digests))
    return [text[start : start + _TEXT_LENGTH] for start in range(0, 64 * len(digests), 64)]


def parse_cid(text: str, where: str = "cid") -> Digest:
    """Return the digest in one of our CIDs. ``where`` is the field name for the error.

    Each CID has exactly one text form, so upper case, other bases and stray bits are rejected.
    Raises :class:`~cluster_core.errors.InvalidRequest`.
    """
    if len(text) == _TEXT_LENGTH and text.startswith("bafyrei"):
        try:
            raw = decode_multibase(text)[1]
        except ValueError:
            raw = b""
        if raw[:4] == PREFIX and len(raw) == 36 and encode_multibase("b", raw) == text:
            return raw[4:]
    raise _refusal(where, f"{text[:80]!r} is not a CID of this database (bafyrei…, 59 characters)")


def is_cid(raw: bytes) -> bool:
    """Return True if ``raw`` is exactly one CID of version 0 or 1, with any codec and hash."""
    if len(raw) == 36 and raw[:4] == PREFIX:
        return True
    if raw[:2] == _V0_PREFIX:
        return len(raw) == _V0_LENGTH
    try:
        version, at = _varint(raw, 0)
        _codec, at = _varint(raw, at)
        _hash, at = _varint(raw, at)
        length, at = _varint(raw, at)
    except ValueError:
        return False
    return version == 1 and len(raw) - at == length


def any_cid_text(raw: bytes) -> str:
    """The canonical text of any CID: base58 for version 0, else base32."""
    return encode_multibase("z", raw)[1:] if raw[:2] == _V0_PREFIX else encode_multibase("b", raw)


def parse_any_cid(text: str, where: str = "") -> bytes:
    """The raw bytes of any CID, from its text in any multibase.

    Raises :class:`~cluster_core.errors.InvalidRequest`.
    """
    try:
        raw = decode_multibase("z" + text if text.startswith("Qm") else text)[1]
    except ValueError:
        raw = b""
    if not is_cid(raw):
        raise _refusal(where, f"{text[:80]!r} is not a CID")
    return raw


def _varint(raw: bytes, at: int) -> tuple[int, int]:
    """Return the minimally encoded unsigned varint at offset ``at`` and the offset after it."""
    number = 0
    for shift in range(0, 63, 7):
        if at >= len(raw):
            break
        byte = raw[at]
        at += 1
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            if shift and not byte:
                break
            return number, at
    raise ValueError("no minimal varint")


def _refusal(where: str, why: str) -> InvalidRequest:
    return InvalidRequest(
        f"{where}: {why}" if where else why, errors=[{"where": where, "why": why}]
    )
