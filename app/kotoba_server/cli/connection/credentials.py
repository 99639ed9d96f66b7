"""The process-wide API key, which is sent with every request."""

from __future__ import annotations

__all__ = ["api_key", "use_key"]

_keys: list[str] = []


def use_key(key: str | None) -> None:
    """Set the key for all later requests; None sends no key."""
    _keys[:] = [] if key is None else [key]


def api_key() -> str | None:
    return _keys[0] if _keys else None
