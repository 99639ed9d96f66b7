from uuid import uuid4

import pytest

from tests.kubernetes.control_plane import Namespace, control_plane


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    with control_plane(tmp_path_factory.mktemp("control-plane")) as started:
        yield started


@pytest.fixture
def namespace(plane, tmp_path):
    return Namespace(plane, f"test-{uuid4().hex[:8]}", tmp_path)
