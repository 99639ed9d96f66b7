"""Tests of waiting for a future without cancelling it."""

import asyncio
from unittest.mock import Mock

import pytest

from cluster_core.common.scheduling.shielding import shielded


async def test_an_error_that_another_waiter_handles_is_not_reported():
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(handler := Mock())
    shared = loop.create_future()
    leaving, staying = shielded(shared), shielded(shared)
    leaving.cancel()
    await asyncio.sleep(0)
    shared.set_exception(KeyError())
    with pytest.raises(KeyError):
        await staying
    handler.assert_not_called()
