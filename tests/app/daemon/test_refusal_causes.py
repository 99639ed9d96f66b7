"""Tests that a server reports an expired certificate and a lack of credentials as refusals."""

import asyncio
from types import SimpleNamespace

import pytest

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.composition import Mode, _compose, _transport
from kotoba_server.daemon.dev_cluster import free_run
from kotoba_server.daemon.process import _tls
from kotoba_server.settings import NodeSettings, load_settings

pytestmark = pytest.mark.full


async def wait_for_causes(cluster, *expected):
    async with asyncio.timeout(60):
        while True:
            refusals = (await cluster.measure()).refusals
            if tuple(cause for cause, applies in refusals if applies) == expected:
                return
            await asyncio.sleep(0.05)


async def test_a_refusal_lasts_as_long_as_its_cause(tmp_path, monkeypatch):
    nodes = [NodeSpec("node1", ("127.0.0.1",))]
    make_certificates(tmp_path, nodes, days=1)
    options = {
        "node_id": "node1",
        "address": f"127.0.0.1:{free_run(1)}",
        "data_dir": tmp_path / "data",
        "partition_count": 1,
        "tls_cert": tmp_path / "node1.crt",
        "tls_key": tmp_path / "node1.key",
    }
    settings = load_settings(NodeSettings, options)
    tls = _tls(settings)
    transport = _transport(settings, tls)
    cluster = _compose(
        settings,
        transport,
        tls,
        [],
        None,
        None,
        plugins=None,
        wants_keys=True,
        mode=Mode(),
        notices=[],
    )
    await cluster.start(settings.address)
    try:
        await cluster.ready()
        await wait_for_causes(cluster, "no_credentials")
        await cluster.create_key("root", "admin", bytes(32))
        await wait_for_causes(cluster)

        later = tls.expires_at + 1
        monkeypatch.setattr("kotoba_server.tls.time", SimpleNamespace(time=lambda: later))
        await wait_for_causes(cluster, "certificate")
        assert (await cluster.check_health()).reasons == ["node1 has an expired certificate"]
        make_certificates(tmp_path, nodes, renew=True)
        tls.reload()
        await wait_for_causes(cluster)
    finally:
        await cluster.stop()
