"""Tests of cluster bootstrap and of its reports of misconfiguration."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

import pytest
from msgspec import ValidationError, structs

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, KeyConfig, MembershipConfig
from cluster_core.common.ports import Protocols
from cluster_core.common.security.passwords import FirstUser, hash_password
from cluster_core.errors import (
    InvalidRequest,
    KotobaError,
    NoNode,
    Refused,
    Unavailable,
    Unreachable,
)
from cluster_core.topology.membership.bootstrap import (
    Adopt,
    Bootstrap,
    Decision,
    Found,
    InitialCluster,
    Join,
    Profile,
    Propose,
    Report,
    Wait,
    decode_report,
    encode_report,
    form,
)
from cluster_core.topology.membership.handshake import SPOKEN
from tests.cluster_core.topology.membership.forming_schedules import meet_a_later_version

CONFIG = ClusterConfig(membership=MembershipConfig(forming_retry_ms=1))


def member(name: str, store: str | None = None) -> Profile:
    return Profile(name, store or f"store of {name}", f"{name}:1")


class Nodes:
    """Empty nodes that reach each other by their addresses."""

    def __init__(self, lists: dict[str, str], configs: dict[str, ClusterConfig] | None = None):
        self.machines = {
            name: Bootstrap(
                member(name),
                [f"{peer}:1" for peer in peers],
                (configs or {}).get(name, CONFIG),
                None,
            )
            for name, peers in lists.items()
        }
        self.founded: dict[str, InitialCluster] = {}

    def report_of(self, name: str) -> Report:
        report = self.machines[name].report()
        founded = self.founded.get(name)
        if founded is None:
            return report
        return Report(report.member, 64, 3, founded.members, founded, founded, protocols=SPOKEN)

    def ask(self, name: str) -> Decision:
        machine = self.machines[name]
        for address in machine.peers:
            other = address.removesuffix(":1")
            known = other in self.machines
            machine.on_report(address, self.report_of(other) if known else None)
        return machine.next()

    def turn(self, name: str) -> Decision:
        """One round of a node, and what it decides done."""
        decision = self.ask(name)
        if isinstance(decision, Propose):
            self.machines[name].proposal_persisted(decision.initial_cluster)
        elif isinstance(decision, Found | Adopt):
            self.founded[name] = decision.initial_cluster
        return decision

    def problems(self, rounds: int = 4) -> dict[str, str | None]:
        """Return each server's error after some rounds. None may have formed a cluster."""
        found: dict[str, str | None] = {}
        for _ in range(rounds):
            for name in self.machines:
                if name not in self.founded:
                    decision = self.turn(name)
                    assert isinstance(decision, Wait), decision
                    found[name] = decision.problem
        return found


def test_three_servers_propose_on_equal_views_and_form_once_all_have_proposed() -> None:
    nodes = Nodes({"a": "bc", "b": "ac", "c": "ab"})
    assert nodes.turn("a") == Wait(None, ())  # The others have seen nobody yet.
    assert nodes.turn("b") == Wait(None, ())  # c has not seen anybody yet.
    assert all(isinstance(nodes.turn(name), Propose) for name in "cab")
    assert isinstance(nodes.turn("c"), Found)
    assert all(isinstance(nodes.turn(name), Adopt) for name in "ab")
    assert len(set(nodes.founded.values())) == 1
    initial_cluster = nodes.founded["a"]
    assert initial_cluster.members == (member("a"), member("b"), member("c"))
    assert (initial_cluster.partition_count, initial_cluster.replication_factor) == (64, 3)
    assert len(initial_cluster.cluster_id) == 32


def test_no_cluster_forms_until_every_server_has_proposed() -> None:
    nodes = Nodes({"a": "bc", "b": "ac", "c": "ab"})
    for _ in range(3):
        nodes.turn("a")
        nodes.turn("b")
        nodes.ask("c")
    assert nodes.founded == {}
    assert isinstance(nodes.turn("c"), Propose)
    assert isinstance(nodes.turn("a"), Found)


def test_a_lone_witness_forms_no_cluster() -> None:
    witness = Profile("a", "store of a", "a:1", role="witness")
    machine = Bootstrap(witness, [], CONFIG, None)
    assert problem_of(machine) == "all servers are witnesses; at least one has to be a voter"


def test_a_server_bootstraps_alone_when_no_peer_has_contacted_it() -> None:
    nodes = Nodes({"a": ""})
    assert nodes.turn("a") == Wait(None, ())
    nodes.machines["a"].on_silence()
    assert nodes.turn("a") == Found(InitialCluster.of([member("a")], CONFIG))


def test_a_wiped_first_server_joins_instead_of_forming_a_second_cluster() -> None:
    nodes = Nodes({"a": "b", "b": "a"})
    for name in "ababab":
        nodes.turn(name)
    nodes.machines["a"] = wiped = Bootstrap(member("a", "empty store"), [], CONFIG, None)
    wiped.on_search("b:1")
    wiped.on_silence()
    assert nodes.turn("a") == Join(("b:1",))


def test_processes_of_one_machine_also_wait_for_contact_from_a_cluster() -> None:
    nodes = Nodes({})
    for name in "ab":
        own = structs.replace(member(name), zone="machine")
        nodes.machines[name] = Bootstrap(own, ["a:1", "b:1"], CONFIG, None)
    assert all(isinstance(nodes.turn(name), Wait) for name in "ababab")
    nodes.machines["a"].on_silence()
    assert isinstance(nodes.turn("a"), Propose)


def test_the_own_address_among_the_peers_is_ignored_also_under_another_name() -> None:
    machine = Bootstrap(member("a"), ["a:1", "localhost:1"], CONFIG, None)
    assert machine.peers == ["localhost:1"]
    assert isinstance(machine.next(), Wait)
    machine.on_report("localhost:1", machine.report())
    machine.on_silence()
    assert isinstance(machine.next(), Found)


def test_a_peer_may_be_known_under_several_addresses() -> None:
    a = Bootstrap(member("a"), ["b:1", "other-name-of-b:1"], CONFIG, None)
    b = Bootstrap(member("b"), ["other-name-of-a:1"], CONFIG, None)
    for _ in range(2):
        b.on_report("other-name-of-a:1", a.report())
        a.on_report("b:1", b.report())
        a.on_report("other-name-of-b:1", b.report())
    decision = a.next()
    assert isinstance(decision, Propose)
    assert decision == b.next()


def test_a_late_server_adopts_the_cluster_that_lists_it() -> None:
    nodes = Nodes({"a": "b", "b": "a"})
    for name in "abab":
        nodes.turn(name)
    assert list(nodes.founded) == ["b"]
    assert nodes.turn("a") == Adopt(nodes.founded["b"])


def test_a_proposal_survives_a_restart_with_other_peers_and_another_address() -> None:
    nodes = Nodes({"a": "bc", "b": "ac", "c": "ab"})
    for name in "abcab":
        nodes.turn(name)
    assert nodes.founded == {}
    proposal = nodes.machines["a"].report().proposed
    assert proposal is not None
    moved = replace_address(member("a"), "elsewhere:9")
    for peers in ([], ["b:1"], ["d:1"]):
        machine = Bootstrap(moved, peers, CONFIG, proposal)
        assert isinstance(machine.next(), Wait)
        assert machine.report().proposed == proposal
        assert machine.report().member == member("a")
        assert {"b:1", "c:1"} <= set(machine.peers)
        machine.on_report("b:1", nodes.report_of("b"))
        assert isinstance(machine.next(), Wait)
        machine.on_report("c:1", nodes.report_of("c"))
        assert machine.next() == Found(proposal)


def replace_address(one: Profile, address: str) -> Profile:
    return Profile(one.node_id, one.store_id, address, one.zone, one.role)


def test_a_shorter_peer_list_cannot_propose_a_subset() -> None:
    nodes = Nodes({"a": "bc", "b": "a"})  # c is not started yet.
    assert nodes.problems() == {"a": None, "b": None}
    assert nodes.machines["b"].report().proposed is None


def test_mismatched_peer_lists_are_reported() -> None:
    nodes = Nodes({"a": "bc", "b": "a", "c": "ab"})
    problems = nodes.problems()
    assert problems["b"] == (
        "unequal lists of peers: b would create a cluster of a, b, and a one of a, b, c"
    )
    assert problems["a"] is not None
    assert problems["a"].startswith("unequal lists of peers")


def test_servers_with_incompatible_protocols_form_no_cluster() -> None:
    machine = Bootstrap(member("a"), ["b:1"], CONFIG, None)
    later = Bootstrap(member("b"), ["a:1"], CONFIG, None).report()
    later = structs.replace(later, protocols=Protocols(SPOKEN.newest + 1, 99))
    machine.on_report("b:1", later)
    problem = problem_of(machine)
    assert problem is not None
    assert problem.startswith("the program of a is too old for that of b")


def test_duplicate_server_names_are_reported() -> None:
    machine = Bootstrap(member("a"), ["x:1", "y:1"], CONFIG, None)
    other = Bootstrap(member("a", "another store"), [], CONFIG, None)
    machine.on_report("x:1", other.report())
    assert problem_of(machine) == "two servers are called a, at a:1 and at x:1"
    machine.on_report("x:1", Bootstrap(member("b"), [], CONFIG, None).report())
    machine.on_report("y:1", Bootstrap(member("b", "another store"), [], CONFIG, None).report())
    assert problem_of(machine) == "two servers are called b, at x:1 and at y:1"


def problem_of(machine: Bootstrap) -> str | None:
    decision = machine.next()
    assert isinstance(decision, Wait)
    return decision.problem


@pytest.mark.parametrize(
    ("name", "value"),
    [("partition_count", 8), ("replication_factor", 5)],
)
def test_mismatched_settings_are_reported(name: str, value: int) -> None:
    other = replace(CONFIG, **{name: value})  # type: ignore[arg-type]
    nodes = Nodes({"a": "b", "b": "a"}, {"b": other})
    ours = getattr(CONFIG, name)
    assert nodes.problems()["a"] == f"b has {name} {value}, a has {ours}"


def test_founding_members_may_have_different_weights() -> None:
    nodes = Nodes({"a": "b", "b": "a"}, {"b": replace(CONFIG, virtual_nodes=200)})
    for name in "ababab":
        nodes.turn(name)
    assert nodes.founded["a"] == nodes.founded["b"]


def test_an_empty_server_joins_the_cluster_of_its_peers() -> None:
    nodes = Nodes({"a": "b", "b": "a"})
    for name in "ababab":
        nodes.turn(name)
    nodes.machines["d"] = Bootstrap(member("d"), ["a:1", "b:1"], CONFIG, None)
    assert nodes.ask("d") == Join(("a:1", "b:1"))


def test_a_wiped_disk_is_not_taken_for_the_one_the_cluster_knows() -> None:
    nodes = Nodes({"a": "b", "b": "a"})
    for name in "ababab":
        nodes.turn(name)
    wiped = Bootstrap(member("b", "empty store"), ["a:1"], CONFIG, None)
    wiped.on_report("a:1", nodes.report_of("a"))
    assert wiped.next() == Join(("a:1",))  # as a stranger: the members know that the name is taken


def test_a_server_with_an_incompatible_protocol_does_not_join() -> None:
    meet_a_later_version(1)


def test_a_server_that_has_proposed_a_cluster_joins_none() -> None:
    """The others may yet found it."""
    nodes = Nodes({"a": "b", "b": "a", "c": "d", "d": "c"})
    for name in "ababab":
        nodes.turn(name)
    assert isinstance([nodes.turn(name) for name in "cd"][-1], Propose)
    late = nodes.machines["d"]
    late.on_report("a:1", nodes.report_of("a"))
    problem = problem_of(late)
    assert problem is not None
    assert problem.startswith("a cluster was created without d, which had agreed to create another")


def test_a_disk_wiped_after_its_proposal_blocks_bootstrap_and_is_reported() -> None:
    nodes = Nodes({"a": "b", "b": "a"})
    for name in "aba":
        nodes.turn(name)
    assert nodes.machines["a"].report().proposed is not None
    nodes.machines["b"] = Bootstrap(member("b", "empty store"), ["a:1"], CONFIG, None)
    problems = nodes.problems()
    assert problems["a"] is not None
    assert "b has another disk than when a agreed with it" in problems["a"]
    assert problems["b"] is not None
    assert "a has agreed to a cluster without this disk of b" in problems["b"]


def test_an_unresponsive_server_is_waited_for() -> None:
    nodes = Nodes({"a": "bc", "b": "ac"})
    nodes.turn("b")
    assert nodes.turn("a") == Wait(None, ("c:1",))


def test_a_report_round_trips_over_the_wire() -> None:
    nodes = Nodes({"a": "b", "b": "a"})
    for name in "abab":
        nodes.turn(name)
    report = nodes.report_of("a")
    assert decode_report(encode_report(report)) == report


class Wire:
    """The transport of one node: calls the machines of the others."""

    def __init__(self) -> None:
        self.answers: dict[str, Callable[[], bytes]] = {}
        self.delays: dict[str, list[float]] = {}
        """The durations of the calls to each address. The last one repeats."""
        self.calls: list[str] = []

    async def call(self, address: str, method: str, body: bytes, *, timeout: float) -> bytes:
        self.calls.append(address)
        delays = self.delays.get(address, [0])
        await asyncio.sleep(delays.pop(0) if len(delays) > 1 else delays[0])
        if address not in self.answers:
            raise Unreachable(f"no answer from {address}")
        return self.answers[address]()


async def run(name: str, peers: str, wire: Wire, problems: list[str | None]) -> InitialCluster:
    machine = Bootstrap(member(name), [f"{peer}:1" for peer in peers], CONFIG, None)
    founded: list[InitialCluster] = []

    def answer() -> bytes:
        report = machine.report()
        if founded:
            report = Report(report.member, 64, 3, (), founded[0], founded[0], protocols=SPOKEN)
        return encode_report(report)

    async def persist(initial_cluster: InitialCluster) -> None:
        await asyncio.sleep(0.001)

    wire.answers[f"{name}:1"] = answer
    founded.append(
        await form(
            machine,
            config=CONFIG,
            transport=wire,  # type: ignore[arg-type]
            persist=persist,
            on_problem=problems.append,
        )
    )
    return founded[0]


async def test_the_driver_forms_a_cluster_of_servers_that_start_in_sequence() -> None:
    wire = Wire()
    runs = []
    for name, peers in (("a", "bc"), ("b", "ac"), ("c", "ab")):
        runs.append(asyncio.ensure_future(run(name, peers, wire, [])))
        await asyncio.sleep(0.01)
    founded = await asyncio.wait_for(asyncio.gather(*runs), 5)
    assert founded[0] == founded[1] == founded[2]


async def test_a_cluster_forms_although_every_call_outlasts_a_round(monkeypatch):
    monkeypatch.setattr("cluster_core.topology.membership.bootstrap.ROUND_S_MAX", 0.01)
    wire = Wire()
    wire.delays = {"a:1": [0.03], "b:1": [0.05], "c:1": [0.07]}
    runs = [run(name, "abc", wire, []) for name in "abc"]
    a, b, c = await asyncio.wait_for(asyncio.gather(*runs), 30)
    assert a == b == c


async def test_a_suspended_peer_is_reported_while_its_call_is_in_flight(monkeypatch):
    monkeypatch.setattr("cluster_core.topology.membership.bootstrap.ROUND_S_MAX", 0.01)
    monkeypatch.setattr("cluster_core.topology.membership.bootstrap.PATIENCE_S", 0.002)
    wire, problems = Wire(), []
    wire.delays["b:1"] = [0.03, 3600]
    before = asyncio.all_tasks()
    bootstrap = asyncio.ensure_future(run("a", "b", wire, problems))
    await asyncio.wait_for(reported(problems, 5), 30)
    assert problems[-1] == "no response yet from b:1"
    assert wire.calls == ["b:1", "b:1"]
    bootstrap.cancel()
    await asyncio.gather(bootstrap, return_exceptions=True)
    assert asyncio.all_tasks() <= before


async def reported(problems: list[str | None], count: int) -> None:
    """``count`` rounds have said what is in the way."""
    while len(problems) < count:  # noqa: ASYNC110 (a list has no event)
        await asyncio.sleep(0.001)


@pytest.mark.parametrize(
    ("error", "said"),
    [
        (Refused("it has another cluster secret"), "b:1 refuses: it has another cluster secret"),
        (Unavailable("it is starting"), None),
    ],
)
async def test_the_driver_continues_after_a_refusal_and_reports_the_reason(
    error: KotobaError, said: str | None
) -> None:
    wire = Wire()
    problems: list[str | None] = []

    def refuse() -> bytes:
        raise error

    wire.answers["b:1"] = refuse
    bootstrap = asyncio.ensure_future(run("a", "b", wire, problems))
    async with asyncio.timeout(5):
        await reported(problems, 1)
        assert problems[-1] == said
        # It answers now, and has not heard of anybody: nothing is in the way, and nothing founded.
        wire.answers["b:1"] = lambda: encode_report(Report(member("b"), 64, 3, protocols=SPOKEN))
        await reported(problems, len(problems) + 2)
        assert problems[-1] is None
        await run("b", "a", wire, [])
        await bootstrap


async def test_a_slow_bootstrap_reports_what_it_waits_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster_core.topology.membership.bootstrap.PATIENCE_S", 0.01)
    wire = Wire()
    problems: list[str | None] = []
    bootstrap = asyncio.ensure_future(run("a", "b", wire, problems))
    async with asyncio.timeout(5):
        for answer, said in (
            (
                lambda: encode_report(Report(member("b"), 64, 3, protocols=SPOKEN)),
                "b:1 has yet to hear all of its peers",
            ),
            (no_node, "b:1 answers 404, but not as a node of a cluster does"),
            (nobody, "no response yet from b:1"),
        ):
            wire.answers["b:1"] = answer
            while problems[-1:] != [said]:  # noqa: ASYNC110 (a list has no event)
                await asyncio.sleep(0.001)
    bootstrap.cancel()
    await asyncio.gather(bootstrap, return_exceptions=True)


def no_node() -> bytes:
    raise NoNode("b:1 answers 404, but not as a node of a cluster does")


def nobody() -> bytes:
    raise Unreachable("no answer from b:1")


async def test_the_driver_tolerates_an_undecodable_response() -> None:
    wire = Wire()
    problems: list[str | None] = []
    wire.answers["b:1"] = lambda: b"\xc1"
    bootstrap = asyncio.ensure_future(run("a", "b", wire, problems))
    await asyncio.sleep(0.02)
    assert problems[-1] == "b:1 responds in the format of another version"
    bootstrap.cancel()
    await asyncio.gather(bootstrap, return_exceptions=True)


@pytest.mark.parametrize(
    ("of_a", "of_b", "problem"),
    [
        (b"1" * 32, b"2" * 32, "were given different admin keys"),
        (b"1" * 32, b"", "a was given an admin key, and b none"),
        (b"", b"2" * 32, "b was given an admin key, and a none"),
    ],
)
def test_servers_with_different_admin_keys_form_no_cluster(
    of_a: bytes, of_b: bytes, problem: str
) -> None:
    configs = {
        name: replace(CONFIG, keys=KeyConfig(admin=admin))
        for name, admin in (("a", of_a), ("b", of_b))
    }
    for said in Nodes({"a": "b", "b": "a"}, configs).problems().values():
        assert said is not None
        assert problem in said
        assert "same one" in said


def test_the_admin_key_is_part_of_the_initial_cluster() -> None:
    config = replace(CONFIG, keys=KeyConfig(admin=b"1" * 32))
    nodes = Nodes({"a": "b", "b": "a"}, {"a": config, "b": config})
    for name in "abab" * 2:
        if name not in nodes.founded:
            nodes.turn(name)
    assert {initial_cluster.admin_key for initial_cluster in nodes.founded.values()} == {b"1" * 32}


@pytest.mark.parametrize(
    "of_b", [("root", "password"), ("root", "other"), ("ada", "password"), None]
)
def test_servers_form_a_cluster_only_with_the_same_first_user(of_b: tuple[str, str] | None) -> None:
    given = {"a": ("root", "password"), "b": of_b}
    configs = {name: replace(CONFIG, keys=KeyConfig(first_user=given[name])) for name in given}
    nodes = Nodes({"a": "b", "b": "a"}, configs)
    for name, machine in nodes.machines.items():
        assert isinstance(nodes.turn(name), Wait)
        if (salt := machine.wanted_salt) is not None:
            machine.on_hashed(hash_password(given[name][1], salt, 1))
    if of_b != given["a"]:
        assert all("the same KOTOBA_AUTH" in said for said in nodes.problems().values())
        return
    for name in "abab":
        if name not in nodes.founded:
            nodes.turn(name)
    founded = nodes.founded["a"]
    assert founded == nodes.founded["b"]
    salt = bytes.fromhex(founded.cluster_id)
    assert founded.first_user == FirstUser("root", hash_password("password", salt, 1))


@pytest.mark.parametrize("name", ["..", "a/b", ".hidden", "-x", "", "a\n", "a" * 65])
def test_an_invalid_server_name_is_refused_from_any_source(name: str) -> None:
    with pytest.raises(InvalidRequest, match="not a valid server name"):
        KotobaCluster(name)
    report = Bootstrap(member(name), [], CONFIG, None).report()
    with pytest.raises(ValidationError):
        decode_report(encode_report(report))
