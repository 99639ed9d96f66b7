"""Tests that every screenshot in the documentation can be retaken, using a small graph."""

import shutil
from pathlib import Path

import pytest

from kotoba_server.cli.demo.code_graph import standard_library
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.screenshots import IMAGES, photograph
from tests.dashboard.visit import Visitor

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_all_screenshots_are_taken(visitor: Visitor, cluster: LocalCluster, tmp_path: Path) -> None:
    shutil.copytree(standard_library() / "http", tmp_path / "library/http")
    photograph(visitor.open(), cluster, tmp_path / "library", tmp_path, written_s=0)
    screenshots = {one.name for one in IMAGES.iterdir()} - {"soak.png"}  # a benchmark's chart
    assert {one.name for one in tmp_path.glob("*.png")} == screenshots
