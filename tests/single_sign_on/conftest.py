"""Fixtures: a real identity provider, and a server that trusts it."""

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.single_sign_on.provider import Provider

KEY = "k" * 64


@pytest.fixture(scope="module")
def provider(tmp_path_factory):
    """Tests may leave it in any state, so each begins by restarting it."""
    with Provider(tmp_path_factory.mktemp("oidc")) as running:
        running.restart()
        yield running


@pytest.fixture(scope="module")
def cluster(provider, tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    (key := folder / "admin.key").write_text(KEY)
    (settings := folder / "oidc.conf").write_text(provider.properties())
    options = {"partition_count": 1, "admin_key_file": key, "oidc_file": settings}
    with LocalCluster(1, folder=folder, options=options, bolt_port=free_run(1)) as servers:
        servers.wait_settled(180)
        yield servers


@pytest.fixture
def admin(cluster):
    with Client(*cluster.urls, api_key=KEY) as client:
        yield client
