"""Tests of ``kotoba members``, ``partitions`` and ``rebalance`` against a fake server."""

import json
from collections.abc import Callable
from typing import Any

import pytest
import respx

from cluster_core.server.lifecycle import REMOVED
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.commands import members, views

URL = "http://127.0.0.1:8080"
AT_REST: dict[str, Any] = {
    "paused": False,
    "leader_zones": [],
    "moving": [],
    "replicas_left": 0,
    "seconds_left": 0,
    "stranded": 0,
}
MOVE = {
    "database": "neo4j",
    "partition": 1,
    "sources": ["node1"],
    "targets": ["node4"],
    "step": "catching_up",
    "copied_bytes": 12 << 20,
}


def kotoba(*arguments: str) -> int:
    return run(client_app, "kotoba", [*arguments])


def member(name: str, **more: Any) -> dict[str, Any]:
    return {
        "member_id": name,
        "node_id": name,
        "address": f"{name}:8080",
        "state": "active",
        "heard": "active",
        "silent_s": 0,
        "role": "voter",
        "zone": None,
        "leads": 21,
        "replicas": 64,
        "virtual_nodes": 100,
        "given_up": False,
        **more,
    }


def listed(*some: dict[str, Any]) -> dict[str, Any]:
    return {"version": 1, "members": list(some)}


def lines_of(capsys: pytest.CaptureFixture[str]) -> list[str]:
    return [line.rstrip() for line in capsys.readouterr().out.splitlines()]


def until_interrupted(*answers: respx.MockResponse) -> Callable[[object], respx.MockResponse]:
    """Gives these; then somebody presses Ctrl-C."""
    left = iter(answers)

    def answer(_request: object) -> respx.MockResponse:
        for one in left:
            return one
        raise KeyboardInterrupt

    return answer


def moving(**changes: object) -> None:
    respx.get(f"{URL}/v1/rebalance").respond(json=AT_REST | changes)


def health(*reasons: str) -> None:
    respx.get(f"{URL}/v1/health").respond(json={"is_healthy": not reasons, "reasons": reasons})


# Members


@respx.mock
def test_responsive_members_are_not_healthy_while_replicas_are_missing(capsys):
    health("56 partitions are under-replicated")
    respx.get(f"{URL}/v1/members").respond(json=listed(member("node1"), member("node2")))
    assert kotoba("members") == 0
    assert lines_of(capsys)[:2] == [
        "2 servers, but the cluster is not healthy",
        "  56 partitions are under-replicated",
    ]


@respx.mock
def test_removing_the_contacted_server_is_distinguished_from_removing_another(monkeypatch, capsys):
    monkeypatch.setattr(members, "_POLL_S", 0)
    moving()
    respx.delete(f"{URL}/v1/members/node3").respond(202, json=member("node3", state="draining"))
    refusal = {"code": "unavailable", "detail": REMOVED}
    respx.get(f"{URL}/v1/members").respond(503, json=refusal)
    respx.get(f"{URL}/v1/status").respond(json={"node_id": "node1"})
    assert kotoba("members", "remove", "node3", "--wait-s=60") == 1
    assert "node1 was removed and cannot report on node3" in capsys.readouterr().err


@respx.mock
def test_the_member_list_reports_a_healthy_cluster(capsys: pytest.CaptureFixture[str]) -> None:
    health()
    answer = listed(member("node1"), member("node2"))
    respx.get(f"{URL}/v1/members").respond(json=answer)
    assert kotoba("members") == 0
    assert lines_of(capsys) == [
        "2 servers, all well",
        "",
        "server  address     state   heard  leads  replicas",
        "node1   node1:8080  active  now       21        64",
        "node2   node2:8080  active  now       21        64",
    ]
    assert kotoba("members", "--json") == 0
    assert json.loads(capsys.readouterr().out) == answer


@respx.mock
def test_problems_are_printed_first_and_then_remedies(capsys: pytest.CaptureFixture[str]) -> None:
    gone = member("node3", heard="failed", silent_s=250, leads=0, zone="eu/1")
    respx.get(f"{URL}/v1/members").respond(json=listed(member("node1"), member("node2"), gone))
    assert kotoba("members") == 0
    lines = lines_of(capsys)
    assert lines[:4] == [
        "node3 does not answer, for 4 min",
        "  start it again; if the machine or its disk is permanently lost:",
        "  kotoba members remove node3 --force",
        "",
    ]
    assert " ".join(lines[-1].split()) == "node3 node3:8080 silent 4 min ago eu/1 0 64"


@respx.mock
def test_user_supplied_names_are_printed_literally(capsys: pytest.CaptureFixture[str]) -> None:
    health()
    respx.get(f"{URL}/v1/members").respond(json=listed(member("node1", zone="[/red] [bold]")))
    assert kotoba("members") == 0
    assert "[/red] [bold]" in lines_of(capsys)[-1]


@respx.mock
@pytest.mark.parametrize(
    ("one", "said"),
    [
        ({"state": "joining"}, "node3 is joining"),
        ({"heard": "suspected", "silent_s": 2}, "node3 just stopped answering"),
        ({"state": "draining", "replicas": 1}, "node3 is leaving: 1 replica still to move"),
        ({"state": "draining", "replicas": 0}, "node3 is leaving: all it had has moved"),
        (
            {"state": "lost", "heard": "failed", "silent_s": 9},
            "node3 was forced out: 64 replicas still to replace",
        ),
    ],
)
def test_joining_and_leaving_servers_are_shown(
    one: dict[str, Any], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    answer = listed(member("node1"), member("node2"), member("node3", **one))
    respx.get(f"{URL}/v1/members").respond(json=answer)
    moving()
    assert kotoba("members") == 0
    assert lines_of(capsys)[0] == said


@respx.mock
def test_waiting_for_moves_reports_that_they_are_paused(
    capsys: pytest.CaptureFixture[str],
) -> None:
    leaving = member("node3", state="draining")
    respx.get(f"{URL}/v1/members").respond(json=listed(member("node1"), leaving))
    respx.delete(f"{URL}/v1/members/node3").respond(202, json=leaving)
    moving(paused=True)
    for command in (["members"], ["members", "remove", "node3"]):
        assert kotoba(*command) == 0
        lines = lines_of(capsys)
        paused = lines.index("rebalancing is paused: nothing moves")
        assert lines[paused + 1] == "  to go on: kotoba rebalance --resume"


@respx.mock
def test_waiting_for_moves_reports_the_time_left(capsys: pytest.CaptureFixture[str]) -> None:
    lost = member("node3", state="lost")
    respx.get(f"{URL}/v1/members").respond(json=listed(member("node1"), lost))
    respx.delete(f"{URL}/v1/members/node3").respond(202, json=lost)
    moving(replicas_left=3, seconds_left=59)
    for command in (["members"], ["members", "remove", "node3", "--force"]):
        assert kotoba(*command) == 0
        assert "about 59 s left" in lines_of(capsys)


@respx.mock
def test_a_server_that_reaches_few_peers_is_flagged_as_possibly_isolated(
    capsys: pytest.CaptureFixture[str],
) -> None:
    silent = [member(name, heard="failed", silent_s=9) for name in ("node2", "node3")]
    respx.get(f"{URL}/v1/members").respond(json=listed(member("node1"), *silent))
    assert kotoba("members") == 0
    lines = lines_of(capsys)
    assert lines[0] == (
        "node2 and node3 do not answer this server: is it cut off, or are they down?"
    )
    assert lines[2] == "  kotoba --url http://node2:8080 members"


@pytest.mark.slow
@respx.mock
def test_a_member_can_be_removed_retained_and_changed(capsys: pytest.CaptureFixture[str]) -> None:
    path = f"{URL}/v1/members/node3"
    moving()
    removal = respx.delete(path).respond(202, json=member("node3", state="draining"))
    assert kotoba("members", "remove", "node3") == 0
    assert lines_of(capsys) == [
        "node3 leaves when its 64 replicas have moved; until then it has to run",
        "  to see the progress: kotoba members --watch",
        "  to keep it: kotoba members keep node3",
    ]
    removal.respond(202, json=member("node3", state="lost"))
    assert kotoba("members", "remove", "node3", "--force") == 0
    assert removal.calls[1].request.url.query == b"force=true"
    said = capsys.readouterr().out
    assert "node3 is forced out" in said
    assert "--cluster-secret-file" in said
    change = respx.patch(path).respond(json=member("node3", zone="eu/1"))
    assert kotoba("members", "keep", "node3") == 0
    assert json.loads(change.calls[0].request.content) == {"state": "active"}
    assert kotoba("members", "set", "node3", "--zone=eu/1") == 0
    unchanged = {"role": None, "virtual_nodes": None}
    assert json.loads(change.calls[1].request.content) == {"zone": "eu/1", **unchanged}
    assert lines_of(capsys) == ["node3 stays", "node3 is a voter in zone eu/1"]
    assert kotoba("members", "set", "node3") == 2


@respx.mock
def test_a_member_can_be_reweighted_or_declared_lost(capsys: pytest.CaptureFixture[str]) -> None:
    change = respx.patch(f"{URL}/v1/members/node3")
    change.respond(json=member("node3", virtual_nodes=200))
    assert kotoba("members", "set", "node3", "--virtual-nodes=200") == 0
    assert lines_of(capsys) == ["node3 is a voter in no zone, with 200 virtual nodes"]
    change.respond(json=member("node3", given_up=True))
    assert kotoba("members", "give-up", "node3") == 0
    assert json.loads(change.calls[1].request.content) == {"given_up": True}
    assert lines_of(capsys)[0] == "others replace 64 replicas of node3"


@respx.mock
@pytest.mark.parametrize("asks_it", [False, True])
def test_removal_can_wait_until_the_server_is_safe_to_stop(
    asks_it: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(members, "_POLL_S", 0)
    moving()
    leaving, gone = (member("node3", state=state) for state in ("draining", "removed"))
    respx.delete(f"{URL}/v1/members/node3").respond(202, json=leaving)
    respx.get(f"{URL}/v1/status").respond(json={"node_id": "node3"})
    detail = REMOVED
    refusal = respx.MockResponse(503, json={"code": "unavailable", "detail": detail})
    respx.get(f"{URL}/v1/members").side_effect = [
        respx.MockResponse(json=listed(leaving)),
        respx.MockResponse(503, json={"code": "unavailable", "detail": "an election"}),
        refusal if asks_it else respx.MockResponse(json=listed(gone)),
    ]
    assert kotoba("members", "remove", "node3", "--wait-s=60") == 0
    assert lines_of(capsys) == ["node3 is removed: it can be switched off"]


@respx.mock
def test_a_wait_that_times_out_reports_what_is_left(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(members, "_POLL_S", 0)
    moving()
    leaving = member("node3", state="draining", replicas=7)
    respx.delete(f"{URL}/v1/members/node3").respond(202, json=leaving)
    respx.get(f"{URL}/v1/members").respond(json=listed(leaving))
    assert kotoba("members", "remove", "node3", "--wait-s=0.01") == 1
    assert "after 0.01 s node3 still has 7 replicas; it goes on leaving" in capsys.readouterr().err
    respx.get(f"{URL}/v1/members").respond(json=listed(member("node3")))
    assert kotoba("members", "remove", "node3", "--wait-s=60") == 1
    assert "node3 stays: its removal was taken back" in capsys.readouterr().err


# Partitions


def status(*states: str, moving: int = 0, under_replicated: int = 0) -> dict[str, Any]:
    nodes = [{"node_id": f"node{n}", "state": state} for n, state in enumerate(states, start=1)]
    return {
        "leader": "node1",
        "membership": {"nodes": nodes},
        "partitions": {"moving": moving, "under_replicated": under_replicated},
    }


def partition(number: int, leader: str | None, *nodes: str, **states: str) -> dict[str, Any]:
    replicas = [
        {"node_id": node, "role": "voter", "state": states.get(node, "ok")} for node in nodes
    ]
    return {"partition": number, "leader": leader, "replicas": replicas}


@respx.mock
def test_unhealthy_partitions_are_listed_first(capsys: pytest.CaptureFixture[str]) -> None:
    respx.get(f"{URL}/v1/status").respond(json=status("active", "active", "failed", "active"))
    partitions = [
        partition(0, "node1", "node1", "node2", "node4"),
        partition(1, "node2", "node2", "node3", "node4"),
        partition(2, "node1", "node1", "node2", "node4", node2="diverged"),
        partition(3, "node3", "node3", "node1", "node2"),
    ]
    respx.get(f"{URL}/v1/partitions").respond(json={"partitions": partitions})
    assert kotoba("partitions") == 0
    lines = lines_of(capsys)
    assert lines[:3] == [
        "1 partition has no leader: no writes, no strong reads",
        "  start node3 again; kotoba members tells more",
        "2 of 4 partitions lack a replica: node3 does not answer",
    ]
    assert [line.split()[0] for line in lines[5:]] == ["3", "2", "1", "0"]
    assert lines[5].split() == ["3", "none", "node3", "node1", "node2", "node3", "silent"]
    assert lines[6].endswith("node2 being rebuilt")


@respx.mock
def test_replica_moves_show_their_progress(capsys: pytest.CaptureFixture[str]) -> None:
    respx.get(f"{URL}/v1/status").respond(json=status("active", "active", moving=1))
    partitions = [partition(n, "node1", "node1", "node2") for n in (0, 1)]
    respx.get(f"{URL}/v1/partitions").respond(json={"partitions": partitions})
    moves = {**AT_REST, "moving": [MOVE], "replicas_left": 3, "seconds_left": 200}
    respx.get(f"{URL}/v1/rebalance").respond(json=moves)
    assert kotoba("partitions") == 0
    lines = lines_of(capsys)
    assert lines[0] == "3 replicas still to move: about 3 min"
    assert lines[3].endswith("node1 to node4: catching up, 12.0 MiB")


@respx.mock
def test_under_replicated_partitions_are_not_reported_healthy(capsys):
    respx.get(f"{URL}/v1/status").respond(json=status("active", under_replicated=1))
    respx.get(f"{URL}/v1/partitions").respond(json={"partitions": [partition(0, "node1", "node1")]})
    assert kotoba("partitions") == 0
    assert lines_of(capsys)[0] == "1 of 1 partitions are under-replicated"


@respx.mock
def test_a_partition_leader_can_be_chosen(capsys: pytest.CaptureFixture[str]) -> None:
    route = respx.post(f"{URL}/v1/partitions/17/leader")
    route.respond(json=partition(17, "node2", "node2"))
    assert kotoba("partitions", "lead", "17", "node2") == 0
    assert json.loads(route.calls[0].request.content) == {"node_id": "node2"}
    assert lines_of(capsys) == ["partition 17 is led by node2"]


@respx.mock
def test_an_entity_is_located_by_its_cid(capsys: pytest.CaptureFixture[str]) -> None:
    found = {**partition(17, "node2"), "preferred": ["node2", "node1"]}
    route = respx.get(f"{URL}/v1/partitions/of").respond(json=found)
    assert kotoba("partitions", "of", "bafy") == 0
    assert route.calls[0].request.url.query == b"key=bafy"
    assert lines_of(capsys) == ["partition 17, at node2 and node1; led by node2"]


# Rebalancing


@respx.mock
@pytest.mark.parametrize(
    ("known", "said"),
    [
        ({}, "every replica is where it belongs"),
        ({"replicas_left": 1, "seconds_left": 59}, "1 replica still to move: about 59 s"),
        (
            {"replicas_left": 9, "seconds_left": None},
            "9 replicas still to move: it is too soon to say how long",
        ),
        ({"replicas_left": 9, "paused": True}, "paused: 9 replicas still to move"),
        ({"paused": True}, "paused: nothing is to move"),
        ({"stranded": 64}, "64 partitions are stuck at a server that leaves or is gone"),
    ],
)
def test_rebalance_reports_the_remaining_work(
    known: dict[str, Any], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    respx.get(f"{URL}/v1/rebalance").respond(json={**AT_REST, **known})
    assert kotoba("rebalance") == 0
    assert lines_of(capsys)[0] == said


@respx.mock
def test_rebalancing_is_paused_and_leader_preferences_are_set() -> None:
    respx.get(f"{URL}/v1/rebalance").respond(json=AT_REST)
    route = respx.post(f"{URL}/v1/rebalance").respond(json=AT_REST)
    assert kotoba("rebalance", "--pause") == 0
    assert kotoba("rebalance", "--resume", "--leader-zone=eu", "--leader-zone=us") == 0
    assert kotoba("rebalance", "--leader-zone=") == 0
    assert [json.loads(call.request.content) for call in route.calls] == [
        {"paused": True, "leader_zones": None},
        {"paused": False, "leader_zones": ["eu", "us"]},
        {"paused": None, "leader_zones": []},
    ]


# Watching


@respx.mock
def test_watching_through_a_pipe_prints_changes_and_failures(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(views, "REFRESH_S", 0)
    well, joining = listed(member("node1")), listed(member("node1"), member("n2", state="joining"))
    failing = respx.MockResponse(503, json={"code": "unavailable", "detail": "it stops"})
    respx.get(f"{URL}/v1/members").side_effect = until_interrupted(
        respx.MockResponse(json=well),
        respx.MockResponse(json=well),
        failing,
        respx.MockResponse(json=joining),
    )
    assert kotoba("members", "--watch", "--json") == 0
    printed = capsys.readouterr()
    assert [json.loads(line) for line in printed.out.splitlines()] == [well, joining]
    assert printed.err == "kotoba: unavailable: it stops\n"


@respx.mock
def test_watching_on_a_terminal_keeps_the_last_result_until_a_newer_one(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    health()
    monkeypatch.setattr(views, "REFRESH_S", 0)
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("COLUMNS", "80")
    respx.get(f"{URL}/v1/members").side_effect = until_interrupted(
        respx.MockResponse(json=listed(member("node1"))),
        respx.MockResponse(503, json={"code": "unavailable", "detail": "it stops"}),
    )
    assert kotoba("members", "--watch") == 0
    last = capsys.readouterr().out.rpartition("this is how it was")[2]
    assert "1 server, all well" in last
    assert "node1:8080" in last
