"""Tests of the progress display of a restore or bulk load."""

from unittest.mock import AsyncMock, Mock, patch

import msgspec

from cluster_core.jobs.ingest.job import decode_job
from cluster_core.jobs.standby import initial_copy
from kotoba_server.cli.commands import restore
from kotoba_server.importer.loading.restore_progress import watch


async def test_partitions_under_way_count_towards_the_time_left():
    first = {"state": "checking", "done": 0, "count": 8, "opens_at": None, "problem": None}
    first |= {"as_of": "1798979064040.00000", "partly_done": 0}
    later = [first | {"done": 1, "partly_done": 2.5}, first | {"state": "done"}]
    api = Mock(request=AsyncMock(side_effect=[Mock(json=status.copy) for status in later]))
    await watch(api, meter := Mock(), first)
    meter.advance.assert_called_with(3.5, 1)


async def test_a_blocked_load_shows_its_problem_instead_of_a_time_left():
    first = {"state": "checking", "done": 0, "count": 8, "opens_at": None, "problem": None}
    first |= {"as_of": "1798979064040.00000", "partly_done": 0}
    later = [first | {"done": 1, "problem": "a disk is full"}, first | {"state": "done"}]
    api = Mock(request=AsyncMock(side_effect=[Mock(json=status.copy) for status in later]))
    await watch(api, meter := Mock(), first)
    meter.advance.assert_called_with(0, 0)
    meter.waiting.assert_called_once_with("a disk is full; see kotoba issues")


def test_the_initial_copy_of_a_standby_is_not_taken_for_a_stopped_import(capsys):
    with patch.multiple(initial_copy, begun=lambda job, *_: job, newest_job=Mock()):
        initial_copy.begin_copy("primary.example:8000", Mock(), draft := Mock())
    status = msgspec.to_builtins(decode_job(draft.put.call_args.args[1]).status())
    with patch.multiple(restore, Api=Mock(return_value=AsyncMock()), watch=AsyncMock()):
        restore._watched("", status | {"state": "loading"})
    assert not capsys.readouterr().err
