"""The API key of this process: it goes along with every request of every command."""

from __future__ import annotations

__all__ = ["api_key", "use_key"]

_keys: list[str] = []


def use_key(key: str | None) -> None:
    """Ask with this key from now on; None: without one."""
    _keys[:] = [] if key is None else [key]


def api_key() -> str | None:
    """What a request needs to be let in."""
    return _keys[0] if _keys else None
