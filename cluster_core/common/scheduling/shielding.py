"""Waiting for a future without cancelling it."""

import asyncio
from functools import partial

__all__ = ["shielded"]


def shielded[T](shared: asyncio.Future[T]) -> asyncio.Future[T]:
    """Return a future with the outcome of ``shared``. Its own end does not affect ``shared``.

    ``asyncio.shield`` reports every error of ``shared`` as unhandled once a waiter has been
    cancelled, even if others handle it. It also raises if its outer future gets a result of its
    own, such as a timeout, in the turn in which the inner one completes.
    """
    if shared.done():
        return shared
    own: asyncio.Future[T] = shared.get_loop().create_future()
    shared.add_done_callback(partial(_copy_outcome, own))
    return own


def _copy_outcome[T](target: asyncio.Future[T], source: asyncio.Future[T]) -> None:
    if target.done():
        return
    if source.cancelled():
        target.cancel()
    elif (error := source.exception()) is not None:
        target.set_exception(error)
    else:
        target.set_result(source.result())
