"""Tests that the backups of every release restore to what that release answered."""

import hashlib
import json
import re
import shlex
from functools import cache
from pathlib import Path
from typing import Any

import httpx
import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import BackupConfig, ClusterConfig, LimitConfig
from cluster_core.common.versioning.data_format import FORMAT_VERSION
from cluster_core.errors import BackupDamaged
from cluster_core.jobs.archive.manifests import decode_manifest
from tests.formats.backups import ADMIN_KEY, PARTITIONS, POLICIES, answer
from tests.formats.folder import unpack
from tests.formats.releases import (
    RELEASES,
    ClockFrom,
    client_of,
    cypher,
    facts_of,
    recorded,
    restore,
    send,
)
from tests.previous_release import PREVIOUS_REPORTS

FACTS = {release: facts_of(f"backups-{release}") for release in recorded("backups")}
CHAINS = [(release, chain) for release, facts in FACTS.items() for chain in facts["chains"]]
WITH_A_LEVEL = ("0.2.0", "0.3.0", "0.4.0", "format-4", "format-5")

_scrypt_once = cache(hashlib.scrypt)


@pytest.fixture(autouse=True)
def shared_password_hashes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Compute each hash once. It takes 0.2 s, and a chain is restored twice."""
    monkeypatch.setattr(hashlib, "scrypt", _scrypt_once)


async def policies_of_the_notes(http: httpx.AsyncClient) -> list[list[Any]]:
    """Turn on the expiry policies, which a restore only reports, and return them."""
    assert await cypher(http, POLICIES) == []
    for note in (await send(http, "GET", "/v1/restore"))["notes"]:
        if "expiry policy" in note["message"]:
            await cypher(http, shlex.split(note["command"])[-1])
    return await cypher(http, POLICIES)


@pytest.mark.slow
@pytest.mark.parametrize(
    "position", [pytest.param(1, marks=pytest.mark.full), 2], ids=["middle", "end"]
)
@pytest.mark.parametrize(("release", "chain"), CHAINS)
async def test_a_restore_answers_as_the_release_that_wrote_the_backup(
    tmp_path: Path, release: str, chain: str, position: int
) -> None:
    target = unpack(f"backups-{release}", tmp_path) / chain
    backups = FACTS[release]["chains"][chain]
    backup = backups[position]
    config = ClusterConfig(
        partition_count=PARTITIONS,
        backup=BackupConfig(targets=(str(target),)),
        limits=LimitConfig(key_requests_per_s_max=1 << 30),
    )
    # A minute after the last backup, the idempotency records still hold.
    clock = ClockFrom(int(float(backups[-1]["upto"])) + 60_000)
    server = KotobaCluster("node1", config, clock=clock)
    await server.start("node1:1")
    try:
        await server.ready()
        async with client_of(server, ADMIN_KEY) as http:
            as_of = None if backup is backups[-1] else backup["upto"]
            await restore(http, target, as_of=as_of, with_keys=True)
            notes = (await send(http, "GET", "/v1/restore"))["notes"]
            assert ("NEO4J_DATABASE=neo4j" in str(notes)) == (release in WITH_A_LEVEL)
            for note in notes if as_of else ():  # these give back the rights of that moment
                if re.search("is denied access|a later change|was removed later", note["message"]):
                    await cypher(http, shlex.split(note["command"])[2])
            for (role,) in await cypher(http, "SHOW ROLES WHERE role STARTS WITH 'dormant-token-'"):
                await cypher(http, f"DROP ROLE `{role}`")  # a restore adds these for single sign-on
            await cypher(http, "CALL db.awaitIndexes()")
            assert await policies_of_the_notes(http) == backup["expiry"]
            for question, expected in backup["answers"]:
                # As JSON, 1, 1.0 and true differ.
                found = json.dumps(await answer(http, question), sort_keys=True)
                assert found == json.dumps(expected, sort_keys=True), question
    finally:
        await server.stop()


def test_every_release_and_the_current_folder_format_have_a_chain() -> None:
    assert {*RELEASES, PREVIOUS_REPORTS} <= FACTS.keys()
    assert FORMAT_VERSION in {facts["folder_format"] for facts in FACTS.values()}


def test_every_readable_manifest_format_has_a_chain() -> None:
    formats = {
        backup["manifest_format"]
        for release, chain in CHAINS
        for backup in FACTS[release]["chains"][chain]
    }
    following = max(formats) + 1
    assert formats == set(range(1, following))
    with pytest.raises(BackupDamaged, match=f"has format {following}, and this program reads"):
        decode_manifest(json.dumps({"format": following}).encode())
