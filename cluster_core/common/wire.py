"""Decoding errors of wire messages."""

from typing import Final

import msgspec

__all__ = ["UNREADABLE"]

UNREADABLE: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""The exceptions that decoding untrusted bytes can raise. msgspec has no error of its own for
invalid UTF-8 or for excessive nesting.
"""
