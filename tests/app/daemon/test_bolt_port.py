"""Tests of the default Bolt address."""

import socket
import sys

import pytest

from cluster_core.errors import CannotListen
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon import bolt_port
from kotoba_server.daemon.bolt_port import DefaultBolt, has_listener
from kotoba_server.settings import NodeSettings
from tests.machine import machine
from tests.prerequisites import missing
from tests.previous_release import PREVIOUS, CommitMissing, extract, python_path

THREE_SERVERS = (
    "kotoba-cluster --node-id=node1 --address=127.0.0.1:8080 --peers=127.0.0.1:8081,127.0.0.1:8082",
    "kotoba-cluster --node-id=node2 --address=127.0.0.1:8081 --peers=127.0.0.1:8080,127.0.0.1:8082",
    "kotoba-cluster --node-id=node3 --address=127.0.0.1:8082 --peers=127.0.0.1:8080,127.0.0.1:8081",
)
ROUTERS = """\
import sys, neo4j
with neo4j.GraphDatabase.driver(f"neo4j://127.0.0.1:{sys.argv[1]}") as driver:
    (table,) = driver.execute_query("CALL dbms.routing.getRoutingTable({})").records
print(*sorted({address[10:] for role in table["servers"] for address in role["addresses"]}))
"""


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Take a server's steps at its start, without sockets. Returns its address and warnings."""

    async def start(listening=(), unbindable=(), **settings):
        async def bind(address):
            if address in unbindable:
                raise CannotListen("in use", address=address)

        monkeypatch.setattr(bolt_port, "has_listener", lambda _, port: port in listening)
        default = DefaultBolt(NodeSettings(data_dir=tmp_path, **settings))
        address = await default.bind(bind) if default.applies else None
        default.save()
        create_store(tmp_path)
        return address, default.cautions

    return start


def create_store(folder):
    (folder / "FORMAT").write_text('{"format": 12}')
    (folder / "CURRENT").touch()


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, "127.0.0.1:7687"),
        ({"address": "127.0.0.1:8082"}, "127.0.0.1:7689"),
        ({"address": "0.0.0.0:8080"}, "0.0.0.0:7687"),
        ({"address": "[::1]:9080"}, "[::1]:8687"),
        ({"address": "db.example:443"}, "db.example:10050"),
        ({"peer_address": "127.0.0.1:7687"}, "127.0.0.1:17687"),
        ({"peers": "127.0.0.1:7687"}, "127.0.0.1:17687"),
        ({"bolt": False}, None),
        ({"bolt_address": "127.0.0.1:9000"}, None),
    ],
)
async def test_the_address_follows_that_of_http_at_every_start(start, settings, expected):
    assert await start(**settings) == await start(**settings) == (expected, [])


@pytest.mark.parametrize("other", [{"listening": [7687]}, {"unbindable": ["127.0.0.1:7687"]}])
async def test_a_server_yields_to_another_program_and_never_takes_its_port(start, other):
    address, (caution,) = await start(**other)
    assert address == "127.0.0.1:17687"
    assert "127.0.0.1:7687 is in use" in caution
    assert await start() == (address, [])
    assert (await start(listening=[17687]))[0] == "127.0.0.1:27687"


async def test_a_server_returns_to_the_port_that_its_drivers_know(start):
    first = await start()
    address, cautions = await start(listening=[7687])
    assert (address, len(cautions)) == ("127.0.0.1:17687", 1)
    assert await start() == first


async def test_no_free_port_is_an_error_that_names_the_options(start):
    with pytest.raises(CommandFailed, match="give --bolt-address, or --no-bolt"):
        await start(listening=range(65_536))


@pytest.mark.parametrize("lost", [None, "CURRENT", "FORMAT"])
async def test_an_upgrade_opens_no_port_until_it_is_asked_to(start, tmp_path, lost):
    create_store(tmp_path)
    if lost:
        (tmp_path / lost).unlink()
    for settings in ({}, {"bolt_address": "127.0.0.1:7687"}, {}):
        assert await start(**settings) == (None, [])
    assert await start(bolt=True) == ("127.0.0.1:7687", [])


@pytest.mark.parametrize("first", [{"bolt": False}, {"bolt_address": "127.0.0.1:9000"}])
async def test_a_new_folder_gets_the_default_whatever_its_first_start_chose(start, first):
    await start(**first)
    assert await start() == ("127.0.0.1:7687", [])


def test_an_address_does_not_go_with_no_bolt():
    with pytest.raises(ValueError, match="--no-bolt does not go with --bolt-address"):
        NodeSettings(bolt=False, bolt_address="127.0.0.1:7687")


def test_a_listener_is_found_under_any_name_of_this_machine():
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        assert all(has_listener(host, port) for host in ("127.0.0.1", "localhost", "::1", "::"))
    assert not has_listener("127.0.0.1", port)


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize(
    ("other_host", "ports"), [(None, "7687 7688 7689"), ("127.0.0.1", "17687 7688 7689")]
)
def test_three_servers_share_a_machine_also_with_another_program(tmp_path, other_host, ports):
    (tmp_path / "routers.py").write_text(ROUTERS)
    with machine(tmp_path, partition_count=3) as shell:
        if other_host:
            shell.run(f"{sys.executable} -m http.server --bind {other_host} 7687 &")
            shell.do_until(f"curl --silent {other_host}:7687")
        for command in THREE_SERVERS:
            shell.run(f"{command} &")
        for port in ports.split():
            shell.do_until(f"python routers.py {port}", ports)
        status = " ".join(shell.do("kotoba status").split())
        assert ("127.0.0.1:7687 is in use" in status) == bool(other_host)


@pytest.mark.slow
@pytest.mark.process
def test_the_folder_of_the_previous_release_gets_bolt_only_on_request(tmp_path):
    try:
        previous = python_path(extract(PREVIOUS, tmp_path / "previous"))
    except CommitMissing as error:
        missing("git-history", str(error))
    with machine(tmp_path, partition_count=1) as shell:
        for command, has_bolt in (
            (f"env {previous} python -P -m kotoba_server", False),
            ("kotoba-cluster", False),
            ("kotoba-cluster --bolt", True),
            ("kotoba-cluster --no-bolt", False),
        ):
            shell.run(f"{command} &")
            shell.do_until("curl --silent --fail 127.0.0.1:8080/readyz")
            assert ("open" in shell.run("(: </dev/tcp/127.0.0.1/7687) && echo open")) == has_bolt
            shell.do("kill $! && wait $!")
