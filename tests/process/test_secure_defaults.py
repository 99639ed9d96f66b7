"""Tests late credentials and joins on servers that have no configured cluster secret."""

from contextlib import closing

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import HOST, ClusterFailed, LocalCluster, free_ports
from tests.previous_release import PREVIOUS_CLUSTER_VERSION, start_from
from tests.process.test_mixed_releases import previous_release as previous_release  # noqa: PLC0414
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(500)]

AUTH = ("root", "correct-horse")
PATIENCE_S = 120
NEEDS_SECRET = "a new server needs its secret"


def local_cluster(count, folder, secret=""):
    variables = {"KOTOBA_CLUSTER_SECRET": secret}
    return closing(
        LocalCluster(count, folder=folder, options={"partition_count": 1}, variables=variables)
    )


def with_password(command):
    return ["env", f"KOTOBA_AUTH={'/'.join(AUTH)}", *command]


def get(node, path, auth=AUTH):
    return httpx.get(f"{node.url}/v1/{path}", auth=auth, timeout=60, trust_env=False)


def names_at(node):
    return sorted(member["node_id"] for member in get(node, "members").json()["members"])


def restart(cluster, name, command):
    cluster.stop(name)
    cluster.nodes[name].command = command
    cluster.start(name)
    cluster.wait_ready(PATIENCE_S)


def is_upgraded(node):
    return get(node, "status").json()["upgrade"]["cluster_version"] > PREVIOUS_CLUSTER_VERSION


def refusal_of(cluster, node, member, expected=NEEDS_SECRET):
    """Start ``node`` with ``member`` as its peer, or none. Return the log of its refusal."""
    node.command = [word for word in node.command if not word.startswith("--peers")]
    node.command += [f"--peers={member.address}"] if member else []
    node.log.write_text("")
    cluster.start(node.node_id)
    eventually(lambda: expected in node.log.read_text(), PATIENCE_S)
    cluster.stop(node.node_id)
    assert not (node.data_dir / "cluster-secret").exists()
    return node.log.read_text()


def is_sealed(cluster, member):
    """Probe with a server that cannot join: only a sealed cluster refuses it by itself."""
    probe = cluster.add()
    probe.command = with_password(probe.command)
    refusal = refusal_of(cluster, probe, member, f"{member.address} refuses")
    return f"--cluster-secret-file={member.data_dir / 'cluster-secret'}" in refusal


def test_a_cluster_founded_with_a_password_admits_only_holders_of_its_secret(tmp_path):
    with local_cluster(3, tmp_path) as cluster:
        first, second, third = founders = list(cluster.nodes.values())
        for node in founders:
            node.command = with_password(node.command)
        cluster.start()
        cluster.wait_ready(PATIENCE_S)
        stranger = cluster.add()
        for member in reversed(founders):
            refusal_of(cluster, stranger, member)
        assert is_sealed(cluster, second)
        assert len({(node.data_dir / "cluster-secret").read_text() for node in founders}) == 1

        # Without peers or the secret, an emptied member must neither return nor found a cluster.
        cluster.kill("node3")
        cluster.wipe("node3")
        refusal_of(cluster, third, None)
        assert names_at(first) == ["node1", "node2", "node3"]

        plain = stranger.command
        option = f"--cluster-secret-file={first.data_dir / 'cluster-secret'}"
        restart(cluster, "node4", [*plain, option])
        assert "node4" in names_at(stranger)
        eventually((stranger.data_dir / "cluster-secret").exists, PATIENCE_S)

        cluster.stop()
        stranger.command, moved = plain, (first, second, stranger)
        addresses = [f"{HOST}:{port}" for port in free_ports(3)]
        for node, address in zip(moved, addresses, strict=True):
            node.address = address
            node.command += [f"--address={address}", f"--peers={','.join(addresses)}"]
            cluster.start(node.node_id)
        cluster.wait_ready(PATIENCE_S)


def test_one_password_closes_an_open_cluster_while_a_member_is_down(tmp_path):
    with local_cluster(3, tmp_path) as cluster:
        first, second, third = cluster.nodes.values()
        cluster.start()
        cluster.wait_ready(PATIENCE_S)
        cautious = cluster.add()
        cautious.command = with_password(cautious.command)
        refusal_of(cluster, cautious, first, "a server with credentials joins only with")
        cluster.stop("node3")
        restart(cluster, "node1", with_password(first.command))
        assert get(first, "members", None).status_code == 401
        eventually(lambda: get(second, "members", None).status_code == 401, PATIENCE_S)
        assert is_sealed(cluster, second)
        restart(cluster, "node3", third.command)
        assert names_at(third) == ["node1", "node2", "node3"]
        assert get(third, "members", None).status_code == 401


def test_a_password_that_the_previous_release_ignored_stops_the_start(previous_release, tmp_path):
    def files():
        found = (path for path in node.data_dir.rglob("*") if path.is_file())
        return {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in found}

    with local_cluster(1, tmp_path) as cluster:
        previous, current = (
            commands["node1"] for commands in start_from(previous_release, cluster)
        )
        node = cluster.nodes["node1"]
        restart(cluster, "node1", previous)
        cluster.stop()
        before = files()
        for _ in range(2):  # as under a supervisor
            with pytest.raises(ClusterFailed, match="To stay open, start without KOTOBA_AUTH"):
                restart(cluster, "node1", with_password(current))
            assert node.process.wait() == 2
        assert files() == before
        restart(cluster, "node1", with_password(previous))
        assert get(node, "members", None).status_code == 200

        restart(cluster, "node1", current)
        eventually(lambda: is_upgraded(node), PATIENCE_S)
        restart(cluster, "node1", with_password(current))
        assert get(node, "members", None).status_code == 401
        assert names_at(node) == ["node1"]


@pytest.mark.parametrize("secret", ["", "known-to-everybody"])
def test_a_secured_cluster_gets_a_secret_in_a_rolling_upgrade(previous_release, tmp_path, secret):
    with local_cluster(3, tmp_path) as cluster:
        previous, current = start_from(previous_release, cluster)
        first = cluster.nodes["node1"]
        for name, node in cluster.nodes.items():
            previous[name] = ["env", f"KOTOBA_CLUSTER_SECRET={secret}", *previous[name]]
            node.command = with_password(previous[name])
        cluster.start()
        cluster.wait_ready(PATIENCE_S)
        for name in ("node1", "node2"):
            restart(cluster, name, with_password(current[name]))
        refusal_of(cluster, cluster.add(), first)
        restart(cluster, "node2", with_password(previous["node2"]))
        for name in ("node2", "node3"):
            restart(cluster, name, with_password(current[name]))
        eventually(lambda: is_upgraded(first), PATIENCE_S)
        assert is_sealed(cluster, first)
        restart(cluster, "node2", current["node2"])
        assert names_at(first) == ["node1", "node2", "node3"]
