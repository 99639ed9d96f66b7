"""Tests that roles and aliases keep their effect in an upgrade, a restore and a switchover."""

import secrets

import httpx
import pytest

from cluster_core.catalog.credentials import generated_role
from cluster_core.common.security.principals import GENERATED_PREFIX
from cluster_core.common.versioning.versions import V0_10_GRANTS_COUNT
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.prerequisites import missing
from tests.previous_release import (
    PREVIOUS,
    CommitMissing,
    extract,
    start_from,
)
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

WITHOUT_ACTION_RULES = "451635f"
"""0.7.0, the last release without action rules and aliases."""
PATIENCE_S = 120.0
PASSWORD = "correct horse"
FORBIDDEN = "Neo.ClientError.Security.Forbidden"

FIRST = (
    *(
        f"CREATE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"
        for name in ("ada", "bob", "proxy")
    ),
    "CREATE ROLE clerk AS COPY OF editor",
    "DENY READ {salary} ON GRAPH * NODES Employee TO clerk",
    "GRANT ROLE clerk TO ada, bob",
    "CREATE ROLE gateway",
    "GRANT IMPERSONATE (ada) ON DBMS TO gateway",
    "GRANT ROLE gateway TO proxy",
    "CREATE (:Employee {name: 'a', salary: 1})",
    "CREATE INDEX sessions FOR (s:Session) ON (s.seen)",
    "CALL db.awaitIndexes()",
    "CALL kotoba.expiry.set('sessions', duration('PT30M'))",
    "CREATE ROLE junior",
    "GRANT ROLE junior TO bob",
)
ADDED = (
    "DENY DELETE ON GRAPH * NODES Employee TO junior",
    "DENY EXECUTE PROCEDURE db.labels ON DBMS TO junior",
    "GRANT SHOW ROLE ON DBMS TO junior",
    "CREATE ALIAS staff FOR DATABASE neo4j",
)
READ_ONLY = ("CREATE ROLE viewer", "DENY WRITE ON GRAPH * TO viewer", "GRANT ROLE viewer TO ada")
"""In the earlier releases, ada cannot write even without this, since her grant is dormant."""
READ = "MATCH (e:Employee) RETURN e.name, e.salary"
UPDATE = "MATCH (e:Employee) SET e = {name: 'a', seen: rand()}"


class Site:
    """A cluster whose administrator has the key in ``folder``."""

    def __init__(self, folder, name, servers=1):
        self._key = folder / "key"
        options = {
            "partition_count": 1,
            "backup_targets": folder,
            "admin_key_file": self._key,
            "primary_key_file": self._key,
            "expiry_interval_ms": 1000,
        }
        self.cluster = LocalCluster(servers, folder=folder / name, options=options)
        self.url = self.cluster.urls[0]

    def allow_primary(self, other):
        for node in self.cluster.nodes.values():
            node.command.append(f"--primary-addresses={other.url}")

    def kotoba(self, *words):
        arguments = [f"--url={self.url}", f"--key-file={self._key}", *map(str, words)]
        return run(client_app, "kotoba", arguments)

    def send(self, path, body=None, user=None):
        """Send a request, and repeat it while the server is unavailable."""
        auth = (user, PASSWORD) if user else ("root", self._key.read_text())

        def attempt():
            method, url = "POST" if body else "GET", self.url + path
            response = httpx.request(method, url, json=body, auth=auth, timeout=60, trust_env=False)
            is_final = response.status_code < 500 and "TransientError" not in response.text
            return is_final and response

        return eventually(attempt, PATIENCE_S, f"a response from {path}")

    def result(self, statement, user=None, database="neo4j", **fields):
        """Return the rows, or the error's code."""
        body = self.send(
            f"/db/{database}/query/v2", {"statement": statement, **fields}, user
        ).json()
        return body["errors"][0]["code"] if "errors" in body else body["data"]["values"]

    def execute(self, *statements):
        for statement in statements:
            self.send("/v1/cypher", {"statement": statement}).raise_for_status()

    def own_privileges(self):
        """Return the listing without the roles that an upgrade generates."""
        return [row for row in self.result("SHOW PRIVILEGES") if GENERATED_PREFIX not in str(row)]

    def upgrade(self, name, commands):
        self.cluster.stop(name)
        self.cluster.nodes[name].command = commands[name]
        self.cluster.start(name)
        self.cluster.wait_ready(PATIENCE_S)

    def await_new_version(self):
        def is_raised():
            return (
                self.send("/v1/status").json()["upgrade"]["cluster_version"] >= V0_10_GRANTS_COUNT
            )

        eventually(is_raised, PATIENCE_S, "the new cluster version")


def assert_first_rules_hold(site):
    assert site.result(READ, "ada") == [["a", None]]
    assert site.result(UPDATE, "ada") == FORBIDDEN
    assert site.result(READ, "proxy", impersonatedUser="ada") == [["a", None]]
    assert site.result(READ, "proxy", impersonatedUser="bob") == FORBIDDEN


def assert_all_rules_hold(site):
    assert_first_rules_hold(site)
    assert site.result(UPDATE, "bob", "staff") == []
    assert site.result(READ, "bob", "staff") == [["a", None]]
    assert site.result("MATCH (e:Employee) DELETE e", "bob", "staff") == FORBIDDEN
    assert site.result("CALL db.labels()", "bob", "staff") == FORBIDDEN
    assert ["junior"] in site.result("SHOW ROLES YIELD role", "bob", "system")
    assert site.result(READ) == [["a", 1]]


def assert_sessions_expire(site):
    site.execute("CREATE (:Session {seen: datetime() - duration('PT1H')})")
    count = "MATCH (s:Session) RETURN count(s)"
    eventually(lambda: site.result(count) == [[0]], PATIENCE_S, "a sweep")


@pytest.fixture
def source_of(tmp_path):
    (tmp_path / "key").write_text(secrets.token_hex(32))

    def extracted(commit):
        try:
            return extract(commit, tmp_path / commit)
        except CommitMissing:
            missing("git-history", commit)

    return extracted


@pytest.mark.timeout(600)
def test_a_rolling_upgrade_keeps_denials_impersonation_and_expiry(source_of, tmp_path):
    site = Site(tmp_path, "east", 3)
    _, current = start_from(source_of(PREVIOUS), site.cluster)
    with site.cluster:
        site.cluster.wait_settled(PATIENCE_S)
        site.execute(*FIRST, *ADDED)
        listing = site.result("SHOW PRIVILEGES")
        for name in current:
            site.upgrade(name, current)
            assert_all_rules_hold(site)
        assert site.own_privileges() == listing
        assert_sessions_expire(site)


@pytest.mark.timeout(600)
def test_a_full_stop_keeps_them_from_a_release_without_action_rules(source_of, tmp_path):
    site = Site(tmp_path, "east")
    _, current = start_from(source_of(WITHOUT_ACTION_RULES), site.cluster)
    with site.cluster:
        site.cluster.wait_settled(PATIENCE_S)
        site.execute(*FIRST)
        listing = site.result("SHOW PRIVILEGES")
        site.upgrade("node1", current)
        assert_first_rules_hold(site)
        site.await_new_version()
        assert site.own_privileges() == listing
        assert_sessions_expire(site)
        site.execute(*ADDED)
        assert site.result(UPDATE, "bob") == FORBIDDEN
        site.execute(f"DROP ROLE `{generated_role('user', 'bob')}`")
        assert_all_rules_hold(site)


@pytest.mark.timeout(600)
def test_either_release_restores_the_rules_of_a_backup(source_of, tmp_path):
    east, west, north = (Site(tmp_path, name) for name in ("east", "west", "north"))
    start_from(source_of(PREVIOUS), west.cluster)
    (target := tmp_path / "backups").mkdir()
    with east.cluster:
        east.cluster.wait_settled(PATIENCE_S)
        east.execute(*FIRST, *ADDED, *READ_ONLY)
        assert east.kotoba("backup", target) == 0
        listing = east.result("SHOW PRIVILEGES")
    for site in (west, north):
        with site.cluster:
            site.cluster.wait_settled(PATIENCE_S)
            assert site.kotoba("restore", target, "--with-keys") == 0
            assert site.result("SHOW PRIVILEGES") == listing
            assert_all_rules_hold(site)


@pytest.mark.timeout(600)
def test_a_standby_keeps_the_rules_through_its_upgrade_and_takes_over(source_of, tmp_path, capsys):
    east, west = Site(tmp_path, "east"), Site(tmp_path, "west")
    east.allow_primary(west)
    west.allow_primary(east)
    _, current = start_from(source_of(PREVIOUS), west.cluster)

    def is_following():
        west.kotoba("standby", "status")
        return capsys.readouterr().out.startswith("following")

    with east.cluster, west.cluster:
        for site in (east, west):
            site.cluster.wait_settled(PATIENCE_S)
        east.execute(*FIRST, *ADDED, *READ_ONLY)
        assert west.kotoba("standby", east.url) == 0
        eventually(is_following, PATIENCE_S, "the end of the initial copy")
        west.upgrade("node1", current)
        eventually(is_following, PATIENCE_S, "the upgraded standby")
        assert west.kotoba("standby", "switch") == 0
        assert_all_rules_hold(west)
        assert_sessions_expire(west)
