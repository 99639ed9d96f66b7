"""Tests the warning about settings that differ between servers."""

import pytest

from cluster_core.server.diagnostics import Facts, Report, Surroundings
from cluster_core.server.diagnostics.host import settings_differ
from kotoba_server.settings import NodeSettings
from kotoba_server.settings.uniform import uniform_settings


def differences(*servers, is_admin=True):
    """Each server is given by its settings, or by None if its release reports none."""
    reports = {}
    for number, given in enumerate(servers, 1):
        values = {} if given is None else uniform_settings(NodeSettings(**given))
        host = Surroundings(uniform_settings=values)
        reports[f"node{number}"] = Report("", 0, 0, 0, 0, 0.0, [], 0, {}, host)
    facts = Facts(own="node1", reports=reports, shows_users=is_admin)
    return [issue.summary.partition(": ")[2] for issue in settings_differ(facts)]


def test_one_warning_has_all_names_and_values():
    usual = {"isolation": "read-committed", "query_log_dir": "log"}
    assert differences(usual, usual, {"statement_changes_max": 5}) == [
        "--isolation is read-committed at node1 and node2, serializable at node3; "
        "--query-log-dir or --query-log-stdout is on at node1 and node2, off at node3; "
        "--statement-changes-max is the default at node1 and node2, 5 at node3"
    ]


def test_only_admins_see_the_values():
    assert differences({"import_hosts": "files.example"}, {}, is_admin=False) == ["--import-hosts"]


@pytest.mark.parametrize(
    "servers",
    [
        ({"memory_bytes_max": 1 << 30, "zone": "a"}, {"memory_bytes_max": 64 << 30}),
        ({"query_log_dir": "a"}, {"query_log_dir": "b"}, {"query_log_stdout": True}),
        ({"import_hosts": "a.example,b.example"}, {"import_hosts": "b.example,a.example"}),
        ({"lock_waits": "hold"}, {}),
        ({"lock_waits": "yield"}, None),
    ],
)
def test_harmless_differences_raise_no_warning(servers):
    assert differences(*servers) == []
