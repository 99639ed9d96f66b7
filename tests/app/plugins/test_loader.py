"""Tests of how the files of plugins are read. The loader runs in the test's process."""

import sys

import pytest

from kotoba_server.plugins.protocol import LoadFailed
from kotoba_server.plugins.startup import Plugins
from kotoba_server.plugins.worker.importer import SourceImporter
from kotoba_server.plugins.worker.loader import PluginLoader

HEADER = "from kotoba_plugin import *\n"
GOOD = f"{HEADER}@function\ndef f(text: str = 'é') -> str: ...\n"


@pytest.fixture
def load(tmp_path, monkeypatch):
    def load(files):
        for name, content in files.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).write_bytes(content.encode() if type(content) is str else content)
        return PluginLoader(Plugins(tmp_path, 0)._load).load()

    monkeypatch.setattr(sys, "meta_path", sys.meta_path.copy())
    monkeypatch.setattr(sys, "path", sys.path.copy())
    before = set(sys.modules)
    yield load
    for name in sys.modules.keys() - before:
        if isinstance(sys.modules[name].__loader__, SourceImporter):
            del sys.modules[name]


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        ("def f(:", "SyntaxError"),
        ("import not_installed", "No module named 'not_installed'"),
        ("raise SystemExit", "SystemExit"),
        ("@function\ndef f(x) -> int: ...", "`x` needs a type annotation"),
        ("@function\ndef f(): ...", "the result needs a type annotation"),
        ("@function\ndef f(x: complex) -> int: ...", "cannot be complex: use bool, int"),
        ("@function\ndef f(x: 'Missing') -> int: ...", "NameError"),
        ("@function\ndef f(x: int = 'a') -> int: ...", "must be an integer, not a string"),
        ("@function\ndef f(*x: int) -> int: ...", "cannot have *args"),
        ("@function\nasync def f() -> int: ...", "cannot be async"),
        ("@procedure\ndef f(x: int) -> None: ...", "must be the Transaction"),
        ("@procedure\ndef f(tx) -> list[int]: ...", "NamedTuple"),
    ],
)
def test_a_mistake_is_reported_with_its_file_and_line(load, source, reason):
    failed = load({"acme.py": HEADER + source})
    assert failed.location == "acme.py, line 2"
    assert reason in failed.reason


@pytest.mark.parametrize("name", ["apoc.py", "DB.py", "date.py", "my-lib.py", "acme.PY"])
def test_a_file_needs_a_free_namespace(load, name):
    with pytest.raises(LoadFailed, match=f"{name}: .*namespace"):
        load({name: GOOD})


def test_files_from_windows_load_or_say_why_not(load):
    (declared,) = load({"acme.py": GOOD.replace("\n", "\r\n").encode("utf-8-sig")}).declarations
    assert declared.defaults == ["é"]
    with pytest.raises(LoadFailed, match="save the file as UTF-8"):
        load({"acme.py": GOOD.encode("utf-16")})


def test_a_plugin_imports_private_files_and_shadows_no_library(load):
    files = {
        "colorsys.py": f"from colorsys import rgb_to_hls\nfrom _shared import X\n{GOOD}",
        "_shared.py": "from _tools.first import X",
        "_tools/first.py": "from .second import X",
        "_tools/second.py": "X = 1",
        "._colorsys.py": b"\0",
        "notes.txt": "no Python",
    }
    assert [declared.name for declared in load(files).declarations] == ["colorsys.f"]
