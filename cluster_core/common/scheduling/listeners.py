"""Listeners: callbacks that are registered for the duration of a wait."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

__all__ = ["Listeners"]


class Listeners[**P]:
    """The listeners for one kind of event. Subscribe before testing a condition, to miss none.

    >>> listeners = Listeners()
    >>> with listeners.subscribe(print):
    ...     listeners.notify("heard")
    heard
    >>> listeners.notify("unheard")
    """

    def __init__(self) -> None:
        self._callbacks: list[Callable[P, None]] = []

    @contextmanager
    def subscribe(self, callback: Callable[P, None]) -> Iterator[None]:
        self._callbacks.append(callback)
        try:
            yield
        finally:
            self._callbacks.remove(callback)

    def notify(self, *args: P.args, **kwargs: P.kwargs) -> None:
        for callback in self._callbacks:
            callback(*args, **kwargs)
