"""Tests when a backup job takes a full backup."""

import pytest

from cluster_core.jobs.backup.jobs import BackupJob, BackupRequest

DAY_S = 86_400


@pytest.mark.parametrize(
    ("stored", "requested", "expected"),
    [
        pytest.param((None, None), (60, None), (60, DAY_S), id="a new schedule"),
        pytest.param((None, None), (60, 3_600), (60, 3_600), id="a chosen interval"),
        pytest.param((None, None), (None, None), (None, None), id="a single backup"),
        pytest.param((60, 3_600), (10, None), (10, 3_600), id="a changed schedule"),
        pytest.param((60, None), (10, None), (10, None), id="a schedule of an earlier release"),
        pytest.param((60, None), (60, DAY_S), (60, DAY_S), id="which gets full backups"),
    ],
)
def test_a_schedule_keeps_its_interval_of_full_backups_which_starts_as_a_day(
    stored, requested, expected
):
    job = BackupJob("job", "/backups", every_s=stored[0], full_every_s=stored[1])
    job = job.asked(BackupRequest("/backups", every_s=requested[0], full_every_s=requested[1]), 1)
    assert (job.every_s, job.full_every_s) == expected
