"""Quoting of names in Cypher text: labels, types, keys, variables, indexes and users."""

from json import dumps

__all__ = ["backticked", "backticked_if_needed", "expiry_command"]


def backticked(name: str) -> str:
    return f"`{name.replace('`', '``')}`"


def backticked_if_needed(name: str) -> str:
    """Leave only an ASCII identifier bare, since parsers disagree about other letters."""
    return name if name.isascii() and name.isidentifier() else backticked(name)


def expiry_command(index: str, duration: str) -> str:
    """Return the statement that sets a policy. Its double quotes suit a shell's single ones."""
    return f'CALL kotoba.expiry.set({dumps(index, ensure_ascii=False)}, duration("{duration}"))'
