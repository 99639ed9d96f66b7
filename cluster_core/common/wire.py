"""What travels between replicas."""

from typing import Final

import msgspec

__all__ = ["UNREADABLE"]

UNREADABLE: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""What decoders raise for bytes of others: msgspec has no error of its own for text that is not
UTF-8, nor for what is nested too deeply."""
