"""Tests that the conversion of an old manifest checks its hashes before it computes new ones."""

import re
from random import Random

import pytest

from cluster_core.catalog.manifest_file import MANIFEST_FORMAT, format_in
from cluster_core.errors import BackupDamaged
from cluster_core.jobs.archive.manifests import decode_manifest
from cluster_core.migrations import migrate_manifest
from tests.formats.folder import unpack
from tests.seeds import reported_seed


def manifest_of(release, chain, folder):
    return max((unpack(f"backups-{release}", folder) / chain).glob("*/*/backup.json")).read_bytes()


@pytest.mark.parametrize(
    ("release", "chain", "format_"),
    [("0.7.0", "neo4j", 1), ("0.6.0", "databases", 2), ("0.7.0", "databases", 3)],
)
def test_no_bit_flip_silently_changes_a_converted_manifest(tmp_path, release, chain, format_):
    content = manifest_of(release, chain, tmp_path)
    converted = migrate_manifest(content)
    assert (format_in(content), format_in(converted)) == (format_, MANIFEST_FORMAT)
    assert migrate_manifest(converted) == converted
    manifest = decode_manifest(converted)
    # The hash of format 1 has never covered these two fields of an index.
    unhashed = re.finditer(rb'"for_relationships"|"composite": \[[^]]*', content)
    exempt = {at for field in unhashed for at in range(*field.span())} if format_ == 1 else set()
    for at in Random(reported_seed()).sample(sorted({*range(len(content))} - exempt), 1_000):
        flipped = content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]
        try:
            decoded = decode_manifest(migrate_manifest(flipped))
        except BackupDamaged:
            continue
        assert decoded == manifest, flipped[at - 40 : at + 40]


@pytest.mark.parametrize(
    ("release", "had_level"), [("0.3.0", True), ("0.4.0", True), ("0.5.0", False)]
)
def test_a_backup_from_before_the_last_level_is_recognized(tmp_path, release, had_level):
    manifest = decode_manifest(migrate_manifest(manifest_of(release, "neo4j", tmp_path)))
    assert manifest.had_level == had_level
