"""Tests rotation of the cluster secret and of certificates on running servers."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kotoba_client import Client, ClusterEvent
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_servers_with_the_old_and_the_new_secret_form_one_cluster(tmp_path: Path) -> None:
    """Midway through round two in docs/operate/security.md. A write needs both servers."""
    cluster = LocalCluster(2, folder=tmp_path, options={"partition_count": 2})
    old, new = cluster.secret_file, "the new secret, the new secret"
    cluster.nodes["node1"].command += [f"--accepted-secret={new}"]
    cluster.nodes["node2"].command += [f"--cluster-secret={new}", f"--accepted-secret-file={old}"]
    with cluster:
        cluster.wait_ready(60)
        with Client(cluster.urls[0]) as one, Client(cluster.urls[1]) as other:
            assert other.get_node(one.create_node("Person").cid).labels == ["Person"]


def test_a_bad_certificate_raises_an_event_and_the_old_one_stays_in_use(tmp_path: Path) -> None:
    certs = tmp_path / "certs"
    nodes = [f"--node=node{number}={HOST}" for number in (1, 2)]
    server = Path(sys.executable).with_name("kotoba-cluster")
    subprocess.run([server, "certs", f"--out={certs}", *nodes], check=True, capture_output=True)
    with LocalCluster(1, options={"partition_count": 2}, certs=certs) as cluster:
        cluster.wait_ready(60)
        with Client(*cluster.urls, tls=certs / "ca.crt") as db:
            for event in db.events("Change", "CertificateRefused"):
                if isinstance(event, ClusterEvent):
                    break
                if (certs / "node2.key").exists():  # first Resolved: the subscription is live
                    shutil.move(certs / "node2.key", certs / "node1.key")
        with Client(*cluster.urls, tls=certs / "ca.crt") as db:
            assert "is not the key of" in " ".join(db.request("GET", "/v1/status")["cautions"])
