"""Tests of how a worker process offers itself to the OOM killer."""

import pytest

from cluster_core.common.workers.child import _raise_oom_score


@pytest.mark.parametrize("group", ["", "kubepods/pod1/kotoba"])
@pytest.mark.parametrize(("oom_group", "score"), [(None, "1000"), ("0\n", "1000"), ("1\n", "-997")])
def test_a_worker_goes_first_unless_its_server_would_go_with_it(tmp_path, group, oom_group, score):
    (process := tmp_path / "proc/self").mkdir(parents=True)
    (process / "cgroup").write_text(f"0::/{group}\n")
    (process / "oom_score_adj").write_text("-997")
    if oom_group is not None:
        (folder := tmp_path / "sys/fs/cgroup" / group).mkdir(parents=True)
        (folder / "memory.oom.group").write_text(oom_group)
    _raise_oom_score(tmp_path)
    assert (process / "oom_score_adj").read_text() == score
