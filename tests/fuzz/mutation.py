"""Mutators for fuzzing: small random changes to valid bytes and values."""

import copy
import random
from contextlib import suppress
from typing import Any

import msgspec

from cluster_core.common.wire import UNREADABLE

__all__ = ["mutated_bytes", "mutated_message", "mutated_value"]


def mutated_message(chance: random.Random, data: bytes) -> bytes:
    """``data`` with changed values, where it is msgpack, or with changed bytes."""
    if chance.random() < 0.5:
        with suppress(*UNREADABLE, OverflowError, UnicodeEncodeError):
            return msgspec.msgpack.encode(mutated_value(chance, msgspec.msgpack.decode(data)))
    return mutated_bytes(chance, data)


def mutated_bytes(chance: random.Random, data: bytes) -> bytes:
    """Return ``data`` with a few bits flipped, or pieces dropped, repeated or replaced."""
    changed = bytearray(data)
    for _ in range(chance.choice((1, 1, 2, 5))):
        begin = chance.randrange(len(changed) + 1)
        end = min(len(changed), begin + chance.choice((1, 1, 4, 50)))
        piece = bytes(changed[begin:end])
        there = chance.randrange(len(changed) + 1)
        match chance.randrange(5):
            case 0:
                changed[begin:end] = bytes(byte ^ 1 << chance.randrange(8) for byte in piece)
            case 1:
                changed[begin:end] = b""
            case 2:
                changed[there:there] = piece * chance.choice((1, 2, 100))
            case 3:
                changed[begin:end] = chance.randbytes(chance.randrange(9))
            case _:
                changed[begin:end] = chance.choice((b"\0", b"\xff" * 9, b"\r\n", b"\xc1", b"-1"))
    return bytes(changed)


def mutated_value(chance: random.Random, value: Any) -> Any:
    """Return a copy of a JSON or msgpack value with nested values replaced, added or removed."""
    root = [copy.deepcopy(value)]
    for _ in range(chance.choice((1, 1, 2, 4))):
        holder, key = chance.choice(_places(root))
        match chance.randrange(4):
            case 0 if holder is not root:
                del holder[key]
            case 1 if isinstance(holder, dict):
                holder[chance.choice(("", "cid", "op", "\ud800", "x" * 300))] = holder[key]
            case 2:
                other, its = chance.choice(_places(root))
                holder[key] = copy.deepcopy(other[its])
            case _:
                holder[key] = _strange(chance)
    return root[0]


def _places(root: list[Any]) -> list[tuple[Any, Any]]:
    """Return (container, key) pairs for the values nested in ``root``."""
    found: list[tuple[Any, Any]] = []
    left: list[Any] = [root]
    while left and len(found) < 3_000:
        holder = left.pop()
        for key in range(len(holder)) if isinstance(holder, list) else list(holder):
            found.append((holder, key))
            if isinstance(holder[key], list | dict):
                left.append(holder[key])
    return found


def _strange(chance: random.Random) -> Any:
    numbers = (0, -1, 1.5, 1 << 31, (1 << 63) - 1, -(1 << 63), (1 << 64) - 1, 1e308, float("nan"))
    texts = ("", "\0", "\ud800", "é" * 200, "$a", "../..", "1795447000123.00007", "a" * 70_000)
    others: tuple[Any, ...] = (
        None,
        True,
        [],
        {},
        b"",
        b"\xff" * 32,
        {"/": {"bytes": "!"}},
        {"/": "b"},
        [[]] * 99,
    )
    return chance.choice(chance.choice((numbers, texts, others)))
