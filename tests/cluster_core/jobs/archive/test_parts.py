"""Tests of manifests with parts, and of the chains of each database."""

import json

import msgspec
import pytest
from msgspec.structs import replace

from cluster_core.catalog.credentials import Accounts, User
from cluster_core.catalog.manifest_file import MANIFEST_FORMAT, ArchivedIndex
from cluster_core.common.security.passwords import PasswordHash
from cluster_core.errors import BackupDamaged, NotFound
from cluster_core.graph.model.blocks import digest_of
from cluster_core.jobs.archive.chains import chain_to, expired
from cluster_core.jobs.archive.manifests import Span, combined, decode_manifest, encode_manifest
from cluster_core.jobs.archive.repository import Catalogue
from tests.cluster_core.jobs.archive.examples import listed


def backup(after, upto, *parts):
    """A backup with a part for each name, or for each (name, after, upto)."""
    ranges = [(part, after, upto) if isinstance(part, str) else part for part in parts]
    named = [replace(listed(*times), database=name) for name, *times in ranges]
    return combined(Span("c1", after, upto), named)


HISTORY = [
    backup(None, 10, "neo4j"),
    backup(10, 20, "neo4j", ("shop", None, 14), ("shop", 14, 20)),
    backup(20, 30, "neo4j", "shop"),
    backup(30, 40, "neo4j", ("shop", None, 36), ("shop", 36, 40)),  # dropped and created again
    backup(40, 50, "neo4j"),
]


def test_every_backup_has_one_format_and_the_level_that_the_previous_release_needs():
    files = [json.loads(encode_manifest(manifest)) for manifest in HISTORY]
    assert {(file["format"], file["level"]) for file in files} == {(MANIFEST_FORMAT, 5)}


@pytest.mark.parametrize("manifest", [HISTORY[0], HISTORY[2]])
def test_a_manifest_without_a_level_is_that_of_a_cluster_with_a_lower_one(manifest):
    fields = json.loads(content := encode_manifest(manifest))
    del fields["level"], fields["level_sha256"]
    assert not decode_manifest(content).had_level
    assert all(part.had_level for part in decode_manifest(json.dumps(fields).encode()).contents)


@pytest.mark.parametrize("database", ["neo4j", "shop"])
def test_expiry_policies_have_their_own_hash_since_earlier_releases_ignore_them(database):
    part = replace(listed(None, 10), database=database, expiry=(("sessions", 0),))
    content = encode_manifest(combined(part.span, [part]))
    assert decode_manifest(content).contents[0].expiry == part.expiry
    with pytest.raises(BackupDamaged):
        decode_manifest(content.replace(b"sessions", b"accounts"))
    fields = json.loads(content)
    del fields["expiry"], fields["expiry_sha256"]
    assert fields == json.loads(encode_manifest(backup(None, 10, database)))


@pytest.mark.parametrize("manifest", [HISTORY[0], HISTORY[2]])
def test_the_hashes_that_earlier_releases_check_omit_the_uids_of_users(manifest):
    user = User("ada", PasswordHash(1, bytes(16), bytes(32)), uid="user::1")
    content = encode_manifest(replace(manifest, accounts=Accounts((user,))))
    assert decode_manifest(content).accounts.users == (user,)
    with pytest.raises(BackupDamaged):
        decode_manifest(content.replace(b"user::1", b"user::2"))

    fields = json.loads(content)
    del fields["uids_sha256"], fields["accounts"][0][0][6:], fields["accounts"][3:]
    core = {name: value for name, value in fields.items() if not name.startswith("level")}
    assert digest_of(msgspec.json.encode(core | {"sha256": ""})).hex() == fields["sha256"]
    assert decode_manifest(json.dumps(fields).encode()).accounts.users == (replace(user, uid=""),)


def test_no_bit_flip_silently_changes_a_manifest_with_parts():
    shop = replace(listed(None, 10), database="shop", indexes=(ArchivedIndex("A", "b"),))
    manifest = combined(shop.span, [listed(None, 10), shop])
    content = encode_manifest(manifest)
    assert decode_manifest(content) == manifest
    for at in range(len(content)):
        try:
            decoded = decode_manifest(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :])
        except BackupDamaged:
            continue
        assert decoded == manifest


@pytest.mark.parametrize(
    "wrong",
    [
        backup(10, 20, ("shop", 5, 20)),
        backup(10, 20, ("shop", None, 21)),
        backup(None, 20, ("shop", 10, 20)),
        backup(None, 20, "../shop"),
    ],
)
def test_a_part_outside_its_backup_or_without_a_valid_name_is_damage(wrong):
    with pytest.raises(BackupDamaged):
        decode_manifest(encode_manifest(wrong))


@pytest.mark.parametrize(
    ("moment", "names"),
    [(12, ["neo4j"]), (14, ["neo4j", "shop"]), (37, ["neo4j", "shop"]), (50, ["neo4j"])],
)
def test_a_moment_has_the_databases_that_existed_then(moment, names):
    assert chain_to(HISTORY, moment).databases() == names


@pytest.mark.parametrize("moment", [33, 45])
def test_a_moment_at_which_a_database_may_have_had_unsaved_changes_is_refused(moment):
    with pytest.raises(NotFound, match="no backup has the database `shop`"):
        chain_to(HISTORY, moment).databases()


@pytest.mark.parametrize(("moment", "ends"), [(25, [14, 20, 30]), (None, [36, 40])])
def test_a_reused_name_does_not_continue_the_chain_of_its_predecessor(moment, ends):
    chain = Catalogue(HISTORY, [], {}).chain(moment, "shop")
    assert [part.span.upto for part in chain.backups] == ends


def test_a_damaged_backup_that_may_be_the_last_of_a_database_is_not_passed_over():
    later = [*HISTORY[:3], backup(None, 50, "neo4j")]
    catalogue = Catalogue(later, [], {HISTORY[3].span.folder: "its hash does not match"})
    with pytest.raises(BackupDamaged, match="cannot be used"):
        catalogue.chain(None, "shop")
    assert catalogue.chain(30, "shop").as_of == 30
    assert catalogue.chain(None, "neo4j").as_of == 50


def test_expiry_keeps_the_backups_that_the_databases_of_a_kept_increment_need():
    later = [*HISTORY, backup(None, 50, "neo4j"), backup(50, 60, "neo4j")]
    assert expired(later, 35) == []
    assert expired(later, 55) == HISTORY[::-1]
