"""Opens folders on file systems that share no locks, or have no hard links."""

import subprocess
import sys

import pytest

import kotobadb
from kotoba_server.standalone import openers, store_checks

pytestmark = [pytest.mark.process, pytest.mark.slow]

WITHOUT_LINKS = """
import ctypes, errno, os, platform, struct, sys
import kotobadb

# A seccomp filter, which the server inherits: link and linkat fail as they do on exFAT.
LOAD, JUMP_IF_EQUAL, RETURN, FAIL, ALLOW = 0x20, 0x15, 0x06, 0x50000, 0x7FFF0000
program = [(LOAD, 0, 0, 0)]
for call in {"x86_64": [86, 265], "aarch64": [37]}[platform.machine()]:
    program += [(JUMP_IF_EQUAL, 0, 1, call), (RETURN, 0, 0, FAIL | errno.EPERM)]
code = b"".join(struct.pack("HBBI", *step) for step in [*program, (RETURN, 0, 0, ALLOW)])
buffer, prctl = ctypes.create_string_buffer(code), ctypes.CDLL(None).prctl
prctl.argtypes = ctypes.c_int, ctypes.c_ulong, ctypes.c_char_p, ctypes.c_ulong, ctypes.c_ulong
NO_NEW_PRIVS, SECCOMP, FILTER = 38, 22, 2
prctl(NO_NEW_PRIVS, 1, None, 0, 0)
prctl(SECCOMP, FILTER, struct.pack("HP", len(code) // 8, ctypes.addressof(buffer)), 0, 0)

with kotobadb.open("graph") as db:
    try:
        os.link("graph/FORMAT", "link")
        sys.exit("the filter has no effect")
    except PermissionError:
        db.cypher("UNWIND range(1, 100) AS n CREATE (:Order {n: n})")
    clone = [sys.argv[1], "databases", "clone", "--folder", "graph", "neo4j", "copy"]
    assert os.spawnv(os.P_WAIT, clone[0], clone) == 0
with kotobadb.open("graph") as db:
    print(db.cypher("USE copy MATCH (o:Order) RETURN count(o)").value())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="needs seccomp")
def test_a_clone_needs_no_hard_links(tmp_path):
    command = [sys.executable, "-c", WITHOUT_LINKS, f"{sys.prefix}/bin/kotoba"]
    output = subprocess.check_output(command, cwd=tmp_path, text=True, timeout=100)
    assert output.split()[-1] == "100"


def test_an_opener_that_sees_no_lock_leaves_the_server_alone(tmp_path, monkeypatch):
    with kotobadb.open(tmp_path) as db:
        with monkeypatch.context() as patch:
            for module in (openers, store_checks):
                patch.setattr(module, "is_held", lambda _: False)
            with pytest.raises(kotobadb.OpenFailed, match="does not share locks"):
                kotobadb.open(tmp_path)
        assert db.cypher("CREATE (n) RETURN count(n)").value() == 1
