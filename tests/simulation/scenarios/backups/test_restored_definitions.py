"""Tests of the indexes, credentials and compatibility level that a restore brings back."""

import json
import shlex

import pytest

from cluster_core.catalog import journal
from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.ports import DATA
from cluster_core.common.types import META_GROUP
from cluster_core.errors import BackupDamaged
from cluster_core.jobs.archive.manifests import decode_manifest
from cluster_core.storage import keys
from tests.simulation.harness.world import play
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.databases import ONE_PARTITION
from tests.simulation.schedules.definitions import change_definitions_between_backups, moment
from tests.simulation.schedules.steps import held, leading

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

PASSWORD = "a-long-password"
LOGIN = f"SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"
BEFORE = [
    f"CREATE USER root {LOGIN}",
    "CREATE CONSTRAINT one_email FOR (p:Person) REQUIRE p.email IS UNIQUE",
    "CREATE FULLTEXT INDEX `it's` FOR (p:Person) ON EACH [p.name]",
    "CREATE (:Person {email: 'a'}), (:Order)",
    "CREATE ROLE clerk",
    "GRANT ALL ON GRAPH shop TO clerk",
    "GRANT ALL ON HOME DATABASE TO clerk",
    f"CREATE USER app {LOGIN} SET HOME DATABASE shop",
    "GRANT ROLE clerk TO app",
]
MISTAKE = [
    "DROP CONSTRAINT one_email",
    "DROP INDEX `it's`",
    "MATCH (o:Order) SET o.tenant = 1",
    "CREATE CONSTRAINT has_tenant FOR (o:Order) REQUIRE o.tenant IS NOT NULL",
    "DROP USER app",
    "DROP ROLE clerk",
    f"CREATE USER later {LOGIN}",
    "GRANT ROLE admin TO later",
]
SCHEMA = ["SHOW INDEXES YIELD createStatement", "SHOW CONSTRAINTS YIELD createStatement"]
ACCOUNTS = ["SHOW USERS YIELD user, roles, suspended, home", "SHOW PRIVILEGES"]


def run(scenario):
    play(0, scenario, config=ONE_PARTITION, nodes=1)


async def execute(site, statements, database="neo4j"):
    return [sorted(map(repr, await site.execute(database, text))) for text in statements]


async def migrated(world):
    """Return the site after a bad migration, with the moment before it and its definitions."""
    site = await Site(world).start()
    await execute(site, BEFORE)
    await site.back_up()
    expected, at = await execute(site, SCHEMA + ACCOUNTS), await moment(site)
    await execute(site, MISTAKE)
    await site.back_up()
    return site, at, expected


async def restored(site, **how):
    site = await site.lose_everything()
    await site.restore(**how, forget_keys=True)
    return site, (await site.restored()).notes


async def run_commands(site, notes):
    for note in notes:
        words = shlex.split(note.command.replace("$PASSWORD", PASSWORD))
        at = words.index("cypher")
        parameters = dict(word.split("=") for word in words[at + 3 :])
        await site.execute(words[2] if at > 1 else "neo4j", words[at + 1], **parameters)


def manifests(site):
    return [name for name in site.target.content if name.endswith("backup.json")]


@pytest.mark.parametrize("seed", range(4))
def test_the_backups_have_the_definitions_of_every_moment(seed):
    play(seed, change_definitions_between_backups, config=ONE_PARTITION)


def test_a_restore_has_the_definitions_of_its_moment_and_suspends_a_dropped_user():
    async def scenario(world):
        site, at, expected = await migrated(world)
        await site.restore("copy", source_database="neo4j", as_of=at)
        (note,) = (await site.restored("copy")).notes
        assert "builds the search indexes" in note.message
        assert await execute(site, SCHEMA, "copy") == expected[:2]
        site, notes = await restored(site, as_of=at, with_keys=True)
        notes = [note for note in notes if "builds the search indexes" not in note.message]
        assert await world.nodes[0].ask(lambda it: it.log_in("app", PASSWORD)) is None
        assert [note.command.split()[2] for note in notes[:-1]] == ["'CREATE", *["'GRANT"] * 6]
        assert "the user app was dropped later" in notes[-1].message
        assert "its old password works again" in notes[-1].message
        await run_commands(site, notes)
        assert await execute(site, SCHEMA + ACCOUNTS) == expected

    run(scenario)


def test_the_commands_for_a_backup_without_a_history_undo_the_differences():
    async def scenario(world):
        site, at, expected = await migrated(world)
        for name in manifests(site):
            fields = json.loads(site.target.content[name])
            del fields["history"], fields["history_sha256"]
            site.target.content[name] = json.dumps(fields).encode()
        site, notes = await restored(site, as_of=at, with_keys=True)
        assert await execute(site, SCHEMA) != expected[:2]
        await run_commands(site, notes)
        assert await execute(site, SCHEMA + ACCOUNTS) == expected

    run(scenario)


def test_revocations_count_up_to_the_newest_backup_and_leave_an_administrator():
    async def scenario(world):
        site, node = await Site(world).start(), world.nodes[0]
        old = await node.ask(lambda it: it.create_key("old", "admin", b"o" * 32))
        await execute(site, [f"CREATE USER {name} {LOGIN}" for name in ("ada", "bob")])
        await execute(site, ["GRANT ROLE reader TO ada, bob"])
        at = parse_timestamp((await site.back_up()).upto)
        await site.back_up()
        await node.ask(lambda it: it.create_key("new", "admin", b"n" * 32))
        await node.ask(lambda it: it.revoke_key(old.id))
        other = "SET PASSWORD 'another-password' CHANGE NOT REQUIRED"
        await execute(site, [f"ALTER USER ada {other}", f"CREATE OR REPLACE USER bob {other}"])
        await site.back_up()
        site, notes = await restored(site, as_of=at, with_keys=True)
        assert {key.name: key.expires_at for key in await node.ask(lambda it: it.keys())} == {
            "old": at,
            "new": None,
        }
        logins = [
            await node.ask(lambda it, login=login: it.log_in(*login)) is not None
            for login in (
                ("ada", PASSWORD),
                ("ada", "another-password"),
                ("bob", "another-password"),
            )
        ]
        assert logins == [False, True, False]
        assert "new is a later administrator" in notes[0].message
        assert "old was revoked later" in notes[1].message
        assert "bob was replaced or suspended later" in notes[-1].message

    run(scenario)


def test_a_demoted_administrator_stays_demoted_and_damage_is_reported():
    async def scenario(world):
        site = await Site(world).start()
        await execute(site, BEFORE[:1])
        at = parse_timestamp((await site.back_up()).upto)
        await execute(site, [*MISTAKE[-2:], "REVOKE ROLE admin FROM root"])
        await site.back_up()
        expected = await execute(site, ACCOUNTS)
        await site.back_up()
        site.target.content[max(manifests(site))] = b"{"
        site, notes = await restored(site, as_of=at, with_keys=True)
        assert "is damaged" in notes[1].message
        assert await execute(site, ACCOUNTS) == expected
        await run_commands(site, notes[2:])
        assert (await world.nodes[0].ask(lambda it: it.log_in("root", PASSWORD))).is_admin

    run(scenario)


def test_a_constraint_that_was_being_built_is_left_to_the_operator():
    async def scenario(world):
        site = await Site(world).start()
        await site.back_up()
        with held(PartitionIndexes, "begin"):
            await world.nodes[0].ask(lambda it: it.declare_index("Person", "email", unique=True))
            at = await moment(site)
        await execute(site, ["CALL db.awaitIndexes()"])
        expected = await execute(site, SCHEMA)
        await site.back_up()
        site, notes = await restored(site, as_of=at)
        assert await execute(site, SCHEMA) == [[], []]
        await run_commands(site, notes)
        assert await execute(site, SCHEMA) == expected

    run(scenario)


def test_the_journal_keeps_only_what_a_backup_needs(monkeypatch):
    async def scenario(world):
        def entries():
            prefix = keys.state(META_GROUP, b"journal/")
            return len(
                list(leading(world, META_GROUP)[0].engine.scan(DATA, prefix, keys.after(prefix)))
            )

        site = await Site(world).start()
        await execute(site, BEFORE[:2])
        await site.back_up()
        assert entries() == 0
        at = await moment(site)
        await execute(site, [*BEFORE[4:], "DROP CONSTRAINT one_email"])
        assert entries() == 6
        monkeypatch.setattr(journal, "READ_BYTES_MAX", 200)
        await site.back_up()
        assert entries() == 0
        await execute(site, ["DROP USER app"])
        job = await site.job()
        await world.nodes[0].ask(lambda it: it.stop_backup_job(job.id))
        await execute(site, ["DROP ROLE clerk"])
        assert entries() == 0
        status = await site.restore("copy", source_database="neo4j", as_of=at)
        assert ["one_email of the database copy" in it.message for it in status.notes] == [True]

    run(scenario)


def test_a_changed_history_is_detected():
    async def scenario(world):
        site, *_ = await migrated(world)
        fields = json.loads(site.target.content[max(manifests(site))])
        fields["history"]["indexes"].pop()
        with pytest.raises(BackupDamaged, match="hash does not match"):
            decode_manifest(json.dumps(fields).encode())

    run(scenario)
