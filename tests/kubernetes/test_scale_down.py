"""Tests the script of the scale-down job, with a shell function in place of ``kotoba``."""

import subprocess

import pytest

from tests.documents import ROOT

KOTOBA = """kotoba() {
  if test "$2" = --json; then sed 's/.*/{"node_id": "&"}/' members; return; fi
  test "$3" != "$STUCK" || return 1
  echo "$3"
  { grep -vx "$3" members; cat joining; } > next
  mv next members
  : > joining
}
"""


@pytest.fixture
def scale(tmp_path):
    def run(current, wanted, members, joining=(), stuck=""):
        """Return the exit code and the removed ordinals. ``joining`` join during a removal."""
        for name, ordinals in {"members": members, "joining": joining}.items():
            (tmp_path / name).write_text("".join(f"graph-{ordinal}\n" for ordinal in ordinals))
        variables = f"CURRENT={current} WANTED={wanted} REPLICATION_FACTOR=1 RELEASE=graph"
        script = (ROOT / "helm/scale-down.sh").read_text()
        ended = subprocess.run(
            ["sh", "-euc", f"{variables} STUCK={stuck}\n{KOTOBA}{script}"],
            cwd=tmp_path,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        return ended.returncode, [int(name.removeprefix("graph-")) for name in ended.stdout.split()]

    return run


def test_only_the_members_whose_pods_go_are_removed(scale):
    assert scale(12, 10, range(12)) == (0, [11, 10])
    assert scale(12, 1, [0, 10]) == (0, [10])
    assert scale(3, 5, range(3)) == (0, [])


def test_a_failure_leaves_no_gap_among_the_members(scale):
    assert scale(5, 3, range(5), stuck="graph-4") == (1, [])
    assert scale(5, 3, range(5), stuck="graph-3") == (1, [4])


@pytest.mark.parametrize(("member", "late"), [(3, 4), (4, 3)])
def test_a_server_that_joins_meanwhile_is_removed_too(scale, member, late):
    assert scale(5, 3, [0, 1, 2, member], joining=[late]) == (0, [member, late])
