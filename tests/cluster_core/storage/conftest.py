"""Fixtures for the two storage engines, which must both keep the whole contract."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from cluster_core.common.ports import Engine
from cluster_core.storage import MemoryDisk, MemoryEngine, RocksEngine

OpenEngine = Callable[[], Engine]


@pytest.fixture(params=["memory", "rocks"])
def open_engine(request: pytest.FixtureRequest, tmp_path: Path) -> OpenEngine:
    """Opens the same store again at every call."""
    if request.param == "memory":
        disk = MemoryDisk()
        return lambda: MemoryEngine(disk)
    return lambda: RocksEngine(tmp_path / "store", write_buffer_bytes=1 << 20)


@pytest.fixture
def engine(open_engine: OpenEngine) -> Iterator[Engine]:
    opened = open_engine()
    yield opened
    opened.close()
