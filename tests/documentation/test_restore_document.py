"""Tests the commands in docs/operate/backup.md and in docs/operate/restore.md, which follows it."""

import re
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.documents import COMMAND_S, ROOT, Command, Shell, typed_in
from tests.sessions import connect_driver, play, ports_for, session_of, wait_until_ready

pytestmark = [pytest.mark.process, pytest.mark.slow]

BACKUP: Final = ROOT / "docs/operate/backup.md"
RESTORE: Final = ROOT / "docs/operate/restore.md"
MOMENT: Final = re.compile(r"[0-9-]{10}T[0-9:.]+Z")


def test_a_backup_is_restored_to_a_point_in_time_and_replicated(tmp_path: Path) -> None:
    target = tmp_path / "backups"
    target.mkdir()

    def here(text: str) -> str:
        return text.replace("/var/backups", str(target))

    def session(document: Path) -> list[Command]:
        return [Command(here(one.text), here(one.shown)) for one in session_of(document)]

    with Shell(tmp_path, ports_for(8080, 8081, 8082), partition_count=4) as shell:
        shell.run(f"kotoba-cluster --address=127.0.0.1:8080 --backup-targets={target} &")
        wait_until_ready([shell.ports[8080]])
        play(session(BACKUP), shell)
        assert "every 1 min, a full one every 24 h" in " ".join(shell.do("kotoba backups").split())
        _, listing, verify, expire = map(here, typed_in(BACKUP))
        *_, newest = MOMENT.findall(shell.do(listing))
        shell.do(expire)
        assert "2 nodes" in shell.do(MOMENT.sub(newest, verify))

        play(session(RESTORE), shell)
        before = (tmp_path / "nodes.ndjson").read_text()
        assert before.count("\n") == 2
        assert exported(shell, 8081, tmp_path) == before
        connect_driver(shell, 7688)
        fail_over_to_a_standby(shell)
        assert exported(shell, 8082, tmp_path) == before


def exported(shell: Shell, port: int, folder: Path) -> str:
    shell.do(f"kotoba --url http://127.0.0.1:{port} export --nodes again.ndjson")
    return (folder / "again.ndjson").read_text()


def fail_over_to_a_standby(shell: Shell) -> None:
    """Replicate the restored cluster, kill it, and promote the standby."""
    primary, standby = "http://127.0.0.1:8081", "kotoba --url http://127.0.0.1:8082 standby"
    shell.run(
        f"kotoba-cluster --node-id=far --address=127.0.0.1:8082 --primary-addresses={primary} &"
    )
    wait_until_ready([shell.ports[8082]])
    shell.do(f"{standby} {primary}")
    shell.do_until(f"{standby} status | grep ^following")
    shell.do("kill -9 %?id=new")
    shell.do(f"{standby} promote")


def test_one_database_is_backed_up_restored_and_cloned(tmp_path: Path) -> None:
    backup = typed_in(BACKUP)[0].replace("/var/backups/shop", str(tmp_path / "backups"))
    restores = [it.replace("/var", str(tmp_path)) for it in typed_in(RESTORE)[:3]]
    options = {"partition_count": 2, "backup_targets": tmp_path / "backups"}
    (tmp_path / "backups").mkdir()
    with LocalCluster(1, options=options) as cluster, Shell(tmp_path, {}) as shell:
        cluster.wait_ready(COMMAND_S)
        shell.do(f"export KOTOBA_URL={cluster.urls[0]}")
        shell.do("kotoba databases create shop && kotoba databases create stock")
        shell.do("kotoba -d shop cypher 'CREATE (:Order)'")
        shell.do("kotoba cypher 'CREATE ROLE analyst'")
        shell.do("kotoba cypher 'DENY TRAVERSE ON GRAPH shop NODES Secret TO analyst'")
        shell.do(backup)
        shell.do("before=$(date -u +%FT%T.%3NZ)")
        shell.do("kotoba -d shop cypher 'CREATE (:Order)'")
        shell.do(backup)
        shell.do("kotoba databases drop shop --yes")
        outputs = [shell.do(it) for it in restores]
        assert all("REVOKE DENY ACCESS ON" in output for output in outputs)
        opened = [re.findall(r"opened with (\d+) node", output) for output in outputs]
        assert opened == [["2"], ["1"], ["2"]]
        assert "large online 16" in " ".join(shell.do("kotoba databases").split())


def test_a_stuck_restore_is_forced_and_aborted(tmp_path: Path) -> None:
    *_, look, force, give_up = typed_in(RESTORE)
    options = {"partition_count": 4, "backup_targets": tmp_path / "backups"}
    (tmp_path / "backups").mkdir()
    with (
        LocalCluster(1, options=options) as old,
        LocalCluster(1, options=options) as new,
        Shell(tmp_path, {}) as shell,
    ):
        old.wait_ready(COMMAND_S)
        shell.do(f"export KOTOBA_URL={old.urls[0]}")
        shell.do("kotoba cypher 'CREATE (:Person)' && kotoba backup $PWD/backups")
        for page in tmp_path.glob("backups/*/*/*.car.zst"):
            page.write_bytes(b"rust")
        new.wait_ready(COMMAND_S)
        shell.do(f"export KOTOBA_URL={new.urls[0]}")
        assert "damaged" in shell.run("kotoba restore backups")
        assert "damaged" in shell.do(look)
        assert "stays closed" in shell.run(force)
        assert "differs" in shell.do(look)
        shell.do(give_up)
        shell.do_until("kotoba cypher 'CREATE (:Person)'")
