"""``UUID`` values: identifiers of 128 bits, of any version of RFC 9562."""

import re
from typing import Final

__all__ = ["UuidValue"]

_BYTES: Final = 16
_is_standard_text: Final = re.compile(
    r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
).fullmatch


class UuidValue:
    """An immutable UUID: ``UuidValue.parse("550e8400-e29b-41d4-a716-446655440000")``.

    The constructor takes the 16 bytes, most significant first. Both raise ValueError. A UUID never
    equals its text. This is not ``uuid.UUID``, which msgspec encodes as a string.
    """

    __slots__ = ("data",)

    def __init__(self, data: bytes) -> None:
        if type(data) is not bytes or len(data) != _BYTES:
            raise ValueError(f"a UUID must have {_BYTES} bytes")
        self.data: Final = data

    @classmethod
    def parse(cls, text: str) -> UuidValue:
        """Parse the standard form, in either case."""
        if type(text) is not str or not _is_standard_text(text):
            raise ValueError("a UUID must be 32 hexadecimal digits in groups of 8-4-4-4-12")
        return cls(bytes.fromhex(text.replace("-", "")))

    def text(self) -> str:
        """Format the UUID as the Cypher expression that builds it."""
        return f'uuid("{self}")'

    def __eq__(self, other: object) -> bool:
        return type(other) is UuidValue and self.data == other.data

    def __hash__(self) -> int:
        return hash(self.data)

    def __repr__(self) -> str:
        return self.text()

    def __bytes__(self) -> bytes:
        return self.data

    def __str__(self) -> str:
        digits = self.data.hex()
        return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"
