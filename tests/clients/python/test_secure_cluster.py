"""Tests the Python client with TLS and API keys, including writes led by another server."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kotoba_client import Change, Client, Forbidden, Resolved, Unauthorized, Unreachable
from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import LocalCluster

KEY = "a" * 64
START_S = 60.0

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def certs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certs")
    make_certificates(folder, [NodeSpec(f"node{number}", ("127.0.0.1",)) for number in (1, 2, 3)])
    (folder / "admin.key").write_text(KEY)
    return folder


@pytest.fixture(scope="module")
def cluster(certs: Path) -> Iterator[LocalCluster]:
    options = {"admin_key_file": certs / "admin.key", "partition_count": 8}
    with LocalCluster(3, options=options, certs=certs) as three:
        three.wait_ready(START_S)
        yield three


def test_writes_reads_and_events_work_on_a_secure_cluster(
    cluster: LocalCluster, certs: Path
) -> None:
    with (
        Client(cluster.urls[0], api_key=KEY, tls=certs / "ca.crt") as db,
        closing(db.events("Change")) as events,
    ):
        assert isinstance(next(events), Resolved)
        made = [db.create_node("Person", {"number": number}) for number in range(10)]
        for person in made:  # their partitions have different leaders
            db.update_node(person.cid, {"seen": True})
        assert [node.properties["seen"] for node in db.find_nodes("Person")] == [True] * 10
        first = next(event for event in events if isinstance(event, Change))
        assert first.cid == made[0].cid


def test_a_missing_or_insufficient_key_is_refused(cluster: LocalCluster, certs: Path) -> None:
    with Client(cluster.urls[0], tls=certs / "ca.crt") as nobody:
        with pytest.raises(Unauthorized):
            nobody.find_nodes().all()
        with pytest.raises(Unauthorized):
            next(nobody.events())
    with Client(cluster.urls[0], api_key=KEY, tls=certs / "ca.crt") as admin:
        key = admin.request("POST", "/v1/keys", {"name": "reader", "role": "reader"})["key"]
    with Client(cluster.urls[0], api_key=key, tls=certs / "ca.crt") as reader:
        assert reader.find_nodes("Nobody").all() == []
        with pytest.raises(Forbidden):
            reader.create_node()


def test_a_cluster_with_another_ca_is_not_trusted(cluster: LocalCluster) -> None:
    with (
        Client(cluster.urls[0], api_key=KEY) as db,
        pytest.raises(Unreachable, match="certificate"),
    ):
        db.status()
