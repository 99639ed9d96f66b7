"""Event-loop hook for scripted schedules: runs an action at an exact point of a simulation."""

import asyncio
from collections.abc import Callable

from tests.simulation.harness.world import World

__all__ = ["Director"]


class Director:
    """Runs an action right after the first event-loop turn that makes a condition true."""

    def __init__(self, world: World) -> None:
        self._loop = world.loop
        self._before = world.loop.after_turn
        self._condition: Callable[[], bool] = bool
        self._action: Callable[[], None] = lambda: None
        world.loop.after_turn = self._after_turn

    def _after_turn(self) -> None:
        if self._before is not None:
            self._before()
        if self._condition():
            self._condition = bool
            self._action()

    async def when(self, condition: Callable[[], bool], action: Callable[[], None]) -> None:
        done: asyncio.Future[None] = self._loop.create_future()

        def act() -> None:
            action()
            done.set_result(None)

        self._condition, self._action = condition, act
        async with asyncio.timeout(20):
            await done
