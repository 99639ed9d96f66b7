"""Blocks a coroutine method until the test releases it."""

import asyncio
from typing import Any

import pytest

__all__ = ["hold_back"]


def hold_back(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> asyncio.Event:
    """Make each call of the coroutine function ``owner.name`` wait for the returned event."""
    go_on = asyncio.Event()
    held = getattr(owner, name)

    async def wait(*args: Any, **named: Any) -> Any:
        await go_on.wait()
        return await held(*args, **named)

    monkeypatch.setattr(owner, name, wait)
    return go_on
