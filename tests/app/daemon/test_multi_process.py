"""Tests how ``--processes`` derives the settings of each server on a machine."""

from pathlib import Path

import pytest

from kotoba_server.daemon.multi_process import check_folders, nodes_of
from kotoba_server.settings import NodeSettings, SettingError, load_settings, variables_of


def machine(**given: object) -> NodeSettings:
    return load_settings(NodeSettings, {"node_id": "a", "processes": 2, **given})


def store_in(folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    (folder / "CURRENT").touch()


def test_each_process_has_its_own_name_ports_folder_and_certificate() -> None:
    first, second = nodes_of(
        machine(
            address="0.0.0.0:8080",
            advertise="a.example:443",
            peer_address="0.0.0.0:7080",
            peers="a.example:7080,[::2]:7080",
            tls_cert="{node}.crt",
            tls_key="{node}.key",
            tls_ca="ca.crt",
        )
    )
    assert (second.node_id, second.data_path) == ("a-2", Path("data/a/a-2"))
    assert (second.address, second.url) == ("0.0.0.0:8081", "https://a.example:444")
    assert second.peer_advertised == "a.example:7081"
    assert (second.tls_cert, second.tls_key) == (Path("a-2.crt"), Path("a-2.key"))
    assert first.peers == second.peers
    assert first.peers == ("a.example:7080", "a.example:7081", "[::2]:7080", "[::2]:7081")


def test_processes_of_one_machine_share_a_zone() -> None:
    assert {node.zone for node in nodes_of(machine())} == {"a"}
    assert {node.zone for node in nodes_of(machine(zone="eu/1"))} == {"eu/1"}


@pytest.mark.parametrize("by_file", [False, True])
def test_all_settings_reach_every_process(
    by_file: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "secret"
    file.write_text("s" * 20)
    secret = {"cluster_secret_file": file} if by_file else {"cluster_secret": "s" * 20}
    _, node = nodes_of(
        machine(forward=True, allowed_hosts="x,y", consistency_check_share=0.5, **secret)
    )
    for name, value in variables_of(node, but="processes").items():
        monkeypatch.setenv(name, value)
    assert load_settings(NodeSettings, {}).model_dump() == node.model_dump() | {"processes": None}


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({"peer_address": "127.0.0.1:8081"}, "take the ports 8080 to 8081"),
        ({"bolt_address": "127.0.0.1:8079"}, "take the ports 8079 to 8080"),
        ({"peers": "b:1,b:2"}, "an address is the first of its machine"),
        ({"address": "127.0.0.1:65535"}, "the port must be 1 to 65535"),
        ({"address": "0.0.0.0:8080"}, "--advertise is needed"),
        ({"node_id": "a" * 63}, "--node-id: must be 1 to 64"),
        ({"tls_cert": "a.crt", "tls_key": "a.key"}, "a certificate of its own"),
        ({"tls_cert": "{node}.crt", "tls_key": "a.key"}, "peers need --peer-address"),
        ({"processes": 0}, "--processes"),
    ],
)
def test_invalid_multi_process_settings_are_refused(given: dict[str, object], said: str) -> None:
    with pytest.raises(SettingError, match=said):
        nodes_of(machine(**given))


@pytest.mark.parametrize("given", [{"processes": 1}, {"processes": None}, {"node_id": "b"}])
def test_no_existing_process_with_data_is_abandoned(
    given: dict[str, object], tmp_path: Path
) -> None:
    store_in(tmp_path / "a-1")
    store_in(tmp_path / "a-2")
    check_folders(machine(data_dir=tmp_path, processes=3))
    with pytest.raises(SettingError, match="a-2, which would not run"):
        check_folders(machine(data_dir=tmp_path, **given))


def test_an_existing_single_server_is_not_abandoned(tmp_path: Path) -> None:
    store_in(tmp_path)
    check_folders(machine(data_dir=tmp_path, processes=None))
    with pytest.raises(SettingError, match="a server without --processes"):
        check_folders(machine(data_dir=tmp_path))


def test_each_process_has_a_port_of_its_own_for_bolt() -> None:
    nodes = nodes_of(machine(bolt_address="0.0.0.0:7687"))
    assert [node.bolt_advertised for node in nodes] == ["127.0.0.1:7687", "127.0.0.1:7688"]
