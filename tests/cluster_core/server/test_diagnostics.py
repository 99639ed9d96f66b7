"""Tests of the diagnostic rules. Each case changes one fact of the healthy cluster ``WELL``."""

import shlex
import shutil
from dataclasses import replace
from typing import Any, Final, get_args

import msgspec
import pytest
import typer
from msgspec.structs import replace as changed

from cluster_core.common.reports.metrics import ExpiryStatus
from cluster_core.common.reports.statement_statistics import IndexAdvice
from cluster_core.common.reports.status import (
    DamageStatus,
    FollowStatus,
    IndexStatus,
    ListedMember,
    RebalancingStatus,
    TaskStatus,
)
from cluster_core.common.resources.tenants import Shortage
from cluster_core.jobs.ingest.job import IngestJob
from cluster_core.server.diagnostics import (
    Certificate,
    Code,
    Facts,
    Issue,
    PartitionFacts,
    Report,
    Surroundings,
    issues_in,
)
from cluster_core.server.diagnostics.wording import add_server_command
from kotoba_server.cli.client import client_app
from kotoba_server.cli.server import server_app
from tests.app.fake_cluster import BACKUP_JOB, PIN

GIB: Final = 1 << 30
NODES: Final = ("node1", "node2", "node3")


def member(name: str, **more: Any) -> ListedMember:
    known = {
        "member_id": name,
        "node_id": name,
        "address": f"{name}:8080",
        "state": "active",
        "heard": "active",
        "silent_s": 0,
        "role": "voter",
        "zone": None,
        "leads": 1,
        "replicas": 3,
    }
    return ListedMember(**{**known, **more})


def report(**more: Any) -> Report:
    known = {
        "version": "1.0.0",
        "wall_ms": 0,
        "disk_bytes": GIB,
        "disk_free_bytes": 50 * GIB,
        "reserve_bytes": GIB // 4,
        "sync_ms": 0.4,
        "unheard": [],
        "strayed_ms": 0,
        "lag_ms": {},
        "surroundings": Surroundings(),
    }
    return Report(**{**known, **more})


def rebalancing(**more: Any) -> RebalancingStatus:
    known = {
        "paused": False,
        "leader_zones": [],
        "moving": [],
        "replicas_left": 0,
        "seconds_left": 0,
        "stranded": 0,
    }
    return RebalancingStatus(**{**known, **more})


WELL: Final = Facts(
    own="node1",
    entrance="node1:7080",
    members=[member(name) for name in NODES],
    leader="node1",
    partitions=[PartitionFacts(number, node, NODES) for number, node in enumerate(NODES)],
    disks=dict.fromkeys(NODES, "ok"),
    reports={name: report() for name in NODES},
    clocks={"node1": (0, 0), "node2": (-3, 4), "node3": (-900, 900)},
    timekeepers=NODES,
    rebalancing=rebalancing(),
    indexes=[
        IndexStatus(
            label="Person", property="name", state="ready", partitions_done=3, partition_count=3
        )
    ],
)


def with_member(name: str, **changes: Any) -> Facts:
    """It answers nobody any more, if it is not heard."""
    members = [member(one, **changes) if one == name else member(one) for one in NODES]
    told = {one: report() for one in NODES if one != name or changes.get("heard") is None}
    return replace(WELL, members=members, reports=told)


FORSAKEN: Final = changed(PIN, name="follower-c1", age_s=600)


def follows(state: str, **more: Any) -> Facts:
    known = dict.fromkeys(FollowStatus.__struct_fields__) | {"cluster": "c1", "state": state}
    return replace(WELL, follow=FollowStatus(**{**known, **more}))


def with_job(**fields: Any) -> Facts:
    return replace(WELL, backups=[changed(BACKUP_JOB, **fields)])


def with_report(name: str, **changes: Any) -> Facts:
    return replace(WELL, reports={**WELL.reports, name: report(**changes)})


def around(name: str, *known: Any) -> Facts:
    return with_report(name, surroundings=Surroundings(*known))


def voted_by(*nodes: str, factor: int = 3) -> Facts:
    partitions = [PartitionFacts(0, nodes[0], nodes)]
    return replace(WELL, partitions=partitions, replication_factor=factor)


def test_a_single_server_is_one_issue_for_databases_of_any_size():
    databases = {
        name: {"partitions": [PartitionFacts(number, "node1", ["node1"]) for number in range(size)]}
        for name, size in (("neo4j", 4), ("shop", 1))
    }
    (issue,) = issues_in(replace(WELL, databases=databases))
    assert (issue.code, issue.databases) == ("nothing_may_fail", ["neo4j", "shop"])


TWINS: Final = IndexStatus(
    label="Person",
    property="country",
    state="conflicted",
    partitions_done=1,
    partition_count=3,
    unique=True,
    properties=("country", "number"),
    twins=[(b"a", b"b")],
)
DRAINING: Final = [member("node1"), member("node2"), member("node3", state="draining")]

MISSING: Final = IndexAdvice(
    command="CREATE INDEX FOR (n:A) ON (n.a)", index="A.a", saved_rows=9, saved_ms=6e3, statements=1
)

CASES: Final[list[tuple[Facts, list[tuple[str, str, str]]]]] = [
    (WELL, []),
    (
        Facts(own="node1", trouble="waiting for node2:8080"),
        [("critical", "not_joined", "node1 is not serving: waiting for node2:8080")],
    ),
    (
        replace(WELL, leader=None),
        [("critical", "no_cluster_leader", "the cluster has no leader")],
    ),
    (
        replace(WELL, partitions=[PartitionFacts(7, None, NODES)]),
        [("critical", "partition_without_leader", "partition 7 is without a leader")],
    ),
    (
        with_member("node3", heard="failed", silent_s=185),
        [
            ("warning", "member_silent", "node3 has not answered for 3 minutes"),
            (
                "warning",
                "copy_missing",
                "3 partitions are missing a replica; the loss of one more stops them",
            ),
        ],
    ),
    (
        with_member("node3", heard="suspected"),
        [
            ("warning", "member_silent", "node3 has just stopped answering"),
            ("warning", "copy_missing", "3 partitions are missing a replica"),
        ],
    ),
    (
        replace(WELL, reports={name: report() for name in ("node1", "node2")}),
        [("warning", "member_mute", "node3 did not send node1 a status report in time")],
    ),
    (
        with_report("node2", unheard=["node3"]),
        [("warning", "connection_missing", "node2 does not hear node3, though others do")],
    ),
    (
        replace(WELL, differing={"node2": {0, 3}}),
        [
            (
                "warning",
                "copy_differs",
                "the replica of the meta group, partition 2 at node2 differs",
            )
        ],
    ),
    (
        with_report("node1", lag_ms={"node2": 40_000.0, "node3": 20.0}),
        [("warning", "copy_behind", "a replica at node2 is 40 s behind")],
    ),
    (
        voted_by("node1"),
        [("warning", "nothing_may_fail", "without node1 no client can write, and the latest")],
    ),
    (
        voted_by("node1", "node2"),
        [("warning", "nothing_may_fail", "without node1 or node2 no client can write")],
    ),
    (voted_by("node1", factor=1), [("notice", "nothing_may_fail", "without node1 no client")]),
    (
        replace(WELL, members=DRAINING, rebalancing=rebalancing(paused=True)),
        [
            ("warning", "removal_waits", "node3 cannot leave: rebalancing is paused"),
            ("notice", "rebalancing_paused", "rebalancing is paused"),
        ],
    ),
    (
        replace(WELL, members=DRAINING, rebalancing=rebalancing(stranded=3)),
        [("warning", "removal_waits", "node3 cannot leave: no other server can take")],
    ),
    (replace(WELL, members=DRAINING, rebalancing=rebalancing(replicas_left=3)), []),
    (replace(WELL, members=DRAINING, rebalancing=None), []),
    (
        replace(WELL, clocks={"node1": (0, 0), "node2": (-3, 4), "node3": (2_990, 3_010)}),
        [("warning", "clock_wrong", "the clock of node3 is 3.0 s ahead of the others: it leads")],
    ),
    (
        replace(WELL, clocks={"node1": (0, 0), "node2": (2_000, 2_002), "node3": (2_000, 2_020)}),
        [("warning", "clock_wrong", "the clock of node1 is 2.0 s behind the others")],
    ),
    (
        replace(WELL, clocks={"node1": (0, 0), "node2": (1_000, 1_000)}, timekeepers=["node2"]),
        [("warning", "clock_wrong", "the clock of node1 is 1.0 s behind the others")],
    ),
    (
        with_report("node3", strayed_ms=90_000),
        [("warning", "timestamps_ahead", "the timestamps of node3 are 90 s ahead of all clocks")],
    ),
    (
        replace(WELL, disks={**WELL.disks, "node2": "full"}),
        [("critical", "disk_full", "the disk of node2 is full")],
    ),
    (
        replace(WELL, disks={**WELL.disks, "node2": "failed"}),
        [
            ("critical", "disk_failed", "the disk of node2 failed"),
            ("warning", "copy_missing", "3 partitions are missing a replica"),
        ],
    ),
    (
        with_report("node2", disk_bytes=100 * GIB, disk_free_bytes=8 * GIB),
        [("warning", "disk_nearly_full", "the disk of node2 has 8.0 GiB left")],
    ),
    (
        with_report("node2", disk_bytes=0, disk_free_bytes=GIB // 2),
        [("warning", "disk_nearly_full", "the disk of node2 has 512 MiB left")],
    ),
    *(
        (
            replace(WELL, damage=[DamageStatus("node2", "a bad block", state, obstacle)]),
            [(severity, code, f"the store of node2 {tense} damaged (a bad block)")],
        )
        for state, obstacle, severity, code, tense in [
            ("unrepairable", None, "critical", "store_damaged", "is"),
            ("waiting", "no other server answers", "critical", "store_damaged", "is"),
            ("waiting", None, "warning", "store_damaged", "is"),
            ("repairing", None, "warning", "store_damaged", "was"),
            ("repaired", None, "notice", "store_repaired", "was"),
        ]
    ),
    (
        with_report("node2", failing_tasks=[TaskStatus("backups", 3, "KeyError", True, False)]),
        [("warning", "task_failed", "background task 'backups' failed on node2 (KeyError)")],
    ),
    (
        replace(voted_by("node1"), under_replicated={0}, too_few_voters={0}),
        [("warning", "under_replicated", "partition 0 is under-replicated")],
    ),
    (
        with_member("node3", state="lost"),
        [("warning", "copy_missing", "3 partitions are missing a replica")],
    ),
    (
        with_report("node2", sync_ms=140.0),
        [("warning", "disk_slow", "the disk of node2 takes 140 ms to sync")],
    ),
    (
        with_report("node2", shortages=[Shortage("memory_bytes_max", "memory", "neo4j", "", 90)]),
        [("notice", "limit_reached", "node2 ran out of memory in the last 5 minutes: database")],
    ),
    (
        replace(WELL, advice={"shop": ([MISSING], 10_000)}),
        [("notice", "index_missing", "the statements of database shop spend 60% of their time")],
    ),
    (replace(WELL, advice={"shop": ([MISSING], 20_000)}), []),
    (replace(WELL, advice={"shop": ([MISSING], 10_000)}, shows_users=False), []),
    (
        with_report("node2", search_indexes_too_large=1),
        [("warning", "search_index_too_large", "a vector or full-text index does not fit")],
    ),
    (
        with_report("node2", is_column_cache_too_small=True),
        [("notice", "column_cache_too_small", "the column cache of node2 lacks memory:")],
    ),
    (
        replace(
            with_report("node2", is_column_cache_too_small=True), caches_without_disk=["node2"]
        ),
        [("notice", "column_cache_too_small", "the column cache of node2 lacks disk space")],
    ),
    (
        replace(WELL, indexes=[*WELL.indexes, TWINS]),
        [("warning", "index_conflicted", "Person.(country, number) must be unique")],
    ),
    (replace(WELL, restore=IngestJob(1, state="done", problem="it differed").status()), []),
    (
        replace(WELL, restore=IngestJob(1, initial="mine", state="loading").status()),
        [("warning", "restoring", "the cluster serves no requests until its bulk load is done")],
    ),
    (
        replace(WELL, restore=IngestJob(1, state="damaged", problem="a page is missing").status()),
        [
            (
                "critical",
                "restore_waits",
                "the cluster serves no requests, and its restore is blocked",
            )
        ],
    ),
    (
        replace(
            WELL, is_open=True, restore=IngestJob(1, state="done", is_unprotected=True).status()
        ),
        [("warning", "restore_unprotected", "the restored data needed a password or an API key")],
    ),
    (replace(WELL, backups=[BACKUP_JOB], pins=[PIN]), []),
    (
        with_job(backups=[changed(BACKUP_JOB.backups[0], state="failed")]),
        [("warning", "backup_failed", "the last backup of the job 5f0c9a1e failed")],
    ),
    (with_job(age_s=7_200), [("warning", "backup_late", "the job 5f0c9a1e is behind schedule")]),
    (with_job(age_s=7_200, every_s=None), []),
    (with_job(doubt="some differ"), [("warning", "backups_differ", "job 5f0c9a1e: some")]),
    (
        replace(WELL, pins=[changed(PIN, age_s=3 * 86_400)]),
        [("notice", "pin_old", "the pin audit keeps 3 days of history")],
    ),
    (follows("following"), []),
    (follows("open", problem="the old cluster was not fenced"), []),
    (
        follows("following", lag_ms=180_000),
        [("warning", "follower_behind", "this cluster is 3 minutes behind its primary")],
    ),
    (
        follows("following", lag_ms=4_000, problem="https://east: it cannot be reached"),
        [
            (
                "warning",
                "follow_waits",
                "this cluster is following but makes no progress, 4 s behind",
            )
        ],
    ),
    (follows("stopped"), [("notice", "follower_stopped", "this standby is stopped")]),
    (
        follows("promoted", problem="https://east: it cannot be reached"),
        [("critical", "two_clusters_write", "this cluster was promoted, and has not reached")],
    ),
    (
        follows("fenced"),
        [("critical", "fenced", "this cluster takes no writes during a switchover")],
    ),
    (
        replace(follows("fenced", unplanned=True), pins=[FORSAKEN]),
        [("critical", "fenced", "this cluster takes no writes: the cluster c1 was promoted")],
    ),
    (
        replace(WELL, pins=[FORSAKEN]),
        [("warning", "follower_silent", "the standby c1 has not")],
    ),
    (
        around("node1", ["TLS", "keys"]),
        [("warning", "insecure", "other machines reach node1 without TLS; keys")],
    ),
    (
        with_report("node1", surroundings=Surroundings(oidc_fingerprint="0a1b")),
        [("warning", "oidc_differs", "the servers have different single sign-on settings: 0a1b")],
    ),
    (
        with_report("node1", surroundings=Surroundings(plugins_fingerprint="0a1b")),
        [("warning", "plugins_differ", "the servers have different plugins: 0a1b at node1; none")],
    ),
    (
        with_report("node1", surroundings=Surroundings(oidc_problems={"corp": "timeout"})),
        [("warning", "oidc_unreachable", "node1 cannot fetch from the identity provider corp: t")],
    ),
    (
        with_report("node1", surroundings=Surroundings(query_log_problem="permission denied")),
        [("critical", "query_log_failed", "node1 cannot write its query log")],
    ),
    (
        with_report("node1", late_expiries=[ExpiryStatus("shop", "carts", error="too large")]),
        [("warning", "expiry_behind", "the expiry policy carts of database shop cannot delete")],
    ),
    (
        with_report("node1", sparing_expiries=[ExpiryStatus("shop", "carts", warning="seconds")]),
        [("warning", "expiry_in_seconds", "the expiry policy carts of database shop spares")],
    ),
    (
        with_report("node1", incomplete_expiries=[ExpiryStatus("shop", "carts", never_due="text")]),
        [("warning", "expiry_incomplete", "the expiry policy carts of database shop never")],
    ),
    (
        replace(
            WELL,
            reports={
                name: report(surroundings=Surroundings(uniform_settings={"--tick-ms": value}))
                for name, value in zip(NODES, "556", strict=True)
            },
        ),
        [("warning", "settings_differ", "the servers have different settings: --tick-ms is 5 at")],
    ),
    (around("node1", [], False, Certificate(90 * 86_400)), []),
    (
        around("node1", [], False, Certificate(5 * 86_400)),
        [("warning", "certificate_expires", "the certificate of node1 expires in 5 days")],
    ),
    (
        around("node1", [], False, Certificate(-60, True)),
        [
            ("critical", "certificate_expired", "the certificate of node1 has expired"),
            ("warning", "certificate_refused", "node1 cannot use its new certificate"),
        ],
    ),
    (
        replace(WELL, unsupported={"node3": "node3 runs 0.8.0"}),
        [("critical", "versions_differ", "servers are refused: node3 runs 0.8.0")],
    ),
    (
        with_report("node3", version="1.1.0"),
        [
            (
                "notice",
                "versions_differ",
                "the servers run different versions: 1.0.0 at node1 and node2",
            )
        ],
    ),
]


def found_in(facts: Facts) -> list[tuple[str, str, str]]:
    return [(one.severity, one.code, one.summary) for one in issues_in(facts)]


@pytest.mark.parametrize(("facts", "expected"), CASES)
def test_each_diagnostic_rule_reports_its_issue(
    facts: Facts, expected: list[tuple[str, str, str]]
) -> None:
    found = found_in(facts)
    assert [one[:2] for one in found] == [one[:2] for one in expected], found
    for (_, _, said), (_, _, begins) in zip(found, expected, strict=True):
        assert said.startswith(begins)


def test_a_server_that_refuses_the_majority_reports_only_that() -> None:
    cut_off = replace(WELL, leader=None)
    refusing = replace(cut_off, unsupported=dict.fromkeys(("node2", "node3"), "it runs 0.8.0"))
    assert any("recover" in issue.command for issue in issues_in(cut_off))
    assert [issue.code for issue in issues_in(refusing)] == ["versions_differ"]


def test_there_is_a_case_for_every_code() -> None:
    assert {code for _, expected in CASES for _, code, _ in expected} == set(get_args(Code))


def test_a_server_with_the_name_of_another_is_not_mistaken_for_it() -> None:
    """``node3`` was lost, and came back with an empty folder as another member."""
    lost = member("node3", state="lost", heard="failed", replicas=0)
    anew = member("node3#9", node_id="node3")
    voters = ("node1", "node2", "node3#9")
    facts = replace(
        WELL,
        members=[member("node1"), member("node2"), lost, anew],
        partitions=[PartitionFacts(0, "node1", voters)],
        reports={name: report() for name in voters},
        disks=dict.fromkeys(voters, "ok"),
    )
    assert found_in(facts) == []


def test_pods_are_not_told_to_start_servers_or_issue_certificates_by_hand() -> None:
    pod = Surroundings(certificate=Certificate(60, is_external=True), is_in_pod=True)
    issues = issues_in(with_report("node2", disk_free_bytes=0, surroundings=pod))
    assert {issue.command for issue in issues} == {
        "helm upgrade RELEASE CHART --reset-then-reuse-values --set replicas=COUNT",
        "kotoba status",
    }


@pytest.mark.parametrize(
    ("facts", "options"),
    [
        (replace(WELL, is_open=True), ""),
        (WELL, " --cluster-secret-file=FILE"),
        (
            with_report("node2", surroundings=Surroundings(certificate=Certificate(60))),
            " --peer-address=HOST:PORT --tls-cert=FILE --tls-key=FILE --tls-ca=FILE",
        ),
    ],
)
def test_a_new_server_is_told_what_admits_it(facts: Facts, options: str) -> None:
    assert add_server_command(facts).endswith(f"--peers={facts.entrance}{options}")


def test_lowering_a_weight_is_advised_only_if_others_can_take_the_replicas() -> None:
    few = with_report("node2", disk_free_bytes=0)
    (issue,) = issues_in(few)
    assert issue.command == (
        "kotoba-cluster --node-id=NAME --address=HOST:PORT --peers=node1:7080 "
        "--cluster-secret-file=FILE"
    )
    assert "on node2, or start another server" in issue.action
    reports = {**few.reports, "node4": report()}
    (issue,) = issues_in(replace(few, members=[*few.members, member("node4")], reports=reports))
    assert issue.command == "kotoba members set node2 --virtual-nodes 50"
    assert "halve its share" in issue.action


@pytest.mark.parametrize("more", [{"role": "witness"}, {"state": "lost"}])
def test_a_full_disk_is_reported_for_a_server_with_no_share(more: dict[str, Any]) -> None:
    names = (*NODES, "node4", "node5")
    members = [*map(member, names[:4]), member("node5", **more)]
    well = replace(WELL, members=members, reports={name: report() for name in names})
    for facts in (
        replace(well, disks={"node5": "full"}),
        replace(well, reports={**well.reports, "node5": report(disk_free_bytes=0)}),
    ):
        (issue,) = issues_in(facts)
        assert (issue.nodes, issue.command) == (["node5"], "kotoba members")
        assert "shows its role and state" in issue.action


COMMANDS: Final = {issue.command: issue for facts, _ in CASES for issue in issues_in(facts)}


@pytest.mark.parametrize("command", sorted(COMMANDS))
def test_each_suggested_command_exists(command: str) -> None:
    program, *arguments = shlex.split(command)
    apps = {"kotoba": client_app, "kotoba-cluster": server_app}
    if program in apps:
        _parse(typer.main.get_command(apps[program]), arguments)
    else:
        assert program == "timedatectl" or shutil.which(program)


def _parse(command: Any, arguments: list[str]) -> None:
    """As the command line does, without doing it."""
    try:
        context = command.make_context("test", arguments)
    except typer.Exit:  # --help and --version
        return
    rest = [*context._protected_args, *context.args]
    if rest and hasattr(command, "resolve_command"):
        _, inner, left = command.resolve_command(context, rest)
        _parse(inner, left)
    else:
        assert not rest
        assert getattr(command, "invoke_without_command", True), "a command of it is needed"


@pytest.mark.parametrize(("disk", "advice"), [("full", "Free disk space"), ("ok", "Start the")])
def test_the_advice_for_a_server_that_has_not_joined_depends_on_its_disk(disk, advice):
    (issue,) = issues_in(Facts(own="node1", trouble="a reason", disks={"node1": disk}))
    assert issue.code == "not_joined"
    assert issue.action.startswith(advice)


def test_issues_are_plain_data() -> None:
    (issue,) = issues_in(replace(WELL, leader=None))
    assert msgspec.convert(msgspec.to_builtins(issue), Issue) == issue


def test_a_scheduled_job_that_has_never_saved_anything_becomes_late() -> None:
    first = changed(BACKUP_JOB.backups[0], asked_at="1970-01-01T00:00:00.000Z", ended_at=None)
    facts = with_job(upto=None, age_s=None, every_s=60, backups=[first])
    assert issues_in(facts) == []
    later = replace(facts, reports={name: report(wall_ms=3_600_000) for name in NODES})
    assert [issue.code for issue in issues_in(later)] == ["backup_late"]


def test_the_holder_of_a_limit_is_named_only_to_those_who_may_know_it():
    shortage = Shortage("memory_bytes_max", "memory", "north", "nora", 90)
    facts = with_report("node2", shortages=[shortage])
    assert "user nora in database north" in issues_in(facts)[0].summary
    assert "nora" not in repr(issues_in(replace(facts, shows_users=False)))
    assert "north" not in repr(issues_in(replace(facts, databases={})))
