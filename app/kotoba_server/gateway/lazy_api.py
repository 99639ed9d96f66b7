"""Lazy loading of the FastAPI application, which Bolt and the fast path do not need."""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from starlette.datastructures import State

if TYPE_CHECKING:
    from fastapi import FastAPI

__all__ = ["LazyApi"]


class LazyApi:
    """Holds the application, and the ``state`` that its endpoints read."""

    def __init__(self, create: Callable[[], FastAPI]) -> None:
        self.state: Final = State()
        self.loaded: FastAPI | None = None
        self._create = create
        self._loading = asyncio.Lock()

    def get(self) -> FastAPI:
        """Return the application. Before :meth:`load`, this blocks for half a second."""
        return self.loaded or self._adopt(self._create())

    async def load(self) -> None:
        """Load the application in a thread, so that heartbeats and statements continue."""
        async with self._loading:
            if self.loaded is None:
                self._adopt(await asyncio.to_thread(self._create))

    def _adopt(self, api: FastAPI) -> FastAPI:
        api.state = self.state
        self.loaded = api
        return api
