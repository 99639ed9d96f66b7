"""Tests that the old names in the alias table behave like their successors."""

import dataclasses
import importlib
import inspect
import subprocess
import sys
import textwrap
from operator import attrgetter

import httpx
import pytest
import typer
from prometheus_client.parser import text_string_to_metric_families

from cluster_core import KotobaCluster, MembershipConfig, RaftConfig
from cluster_core.common.config import ClusterConfig
from cluster_core.common.release import VERSION
from cluster_core.compat import aliases
from cluster_core.compat.importer import AliasFinder
from cluster_core.errors import InvalidRequest, TooLarge
from cluster_core.graph.model import events
from cluster_core.graph.requests import operations
from kotoba_server import cli, create_app
from kotoba_server.settings import NodeSettings, SettingError, load_settings
from tests.documents import ROOT


def run_python(*arguments, cwd=ROOT):
    command = [sys.executable, "-W", "error", *arguments]
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture
async def cluster():
    cluster = KotobaCluster("node1", ClusterConfig(partition_count=2))
    await cluster.start("127.0.0.1:8080")
    await cluster.ready()
    yield cluster
    await cluster.stop()


def client_of(gateway):
    return httpx.AsyncClient(transport=httpx.ASGITransport(gateway), base_url="http://localhost")


@pytest.mark.parametrize(("old", "new"), aliases.MODULES.items())
def test_an_old_import_path_yields_the_same_module(old, new):
    assert importlib.import_module(old) is importlib.import_module(new)
    assert not ROOT.joinpath(*old.split(".")).with_suffix(".py").exists(), "the row hides a module"


@pytest.mark.parametrize("owner", aliases.ATTRIBUTES)
def test_every_old_attribute_exists(owner):
    module, _, path = owner.partition(":")
    for old in aliases.ATTRIBUTES[owner]:
        attrgetter(f"{path}.{old}".lstrip("."))(importlib.import_module(module))


@pytest.mark.parametrize("owner", aliases.PARAMETERS)
def test_every_old_keyword_is_in_its_signature(owner):
    module, _, path = owner.partition(":")
    declared = inspect.signature(attrgetter(path)(importlib.import_module(module))).parameters
    assert aliases.PARAMETERS[owner].keys() <= declared.keys()


@pytest.mark.slow
def test_old_imports_come_first_in_a_program_without_warnings():
    program = """
        from app.internal.transport import HttpTransport
        from app.main import create_app
        import app.internal.framing, app.peers.framing
        assert (HttpTransport, create_app) == (app.HttpTransport, app.create_app)
        assert app.internal.framing is app.peers.framing
        assert app.internal.framing.__spec__.name == "kotoba_server.peers.framing"
    """
    run_python("-c", textwrap.dedent(program))


def test_aliases_import_nothing_ahead_of_time():
    program = "import app, sys; print(*sorted(m for m in sys.modules if m.startswith(sys.argv[1])))"
    assert run_python("-c", program, "kotoba_").split() == ["kotoba_server"]
    loaded = run_python("-c", program, "cluster_core.").split()
    assert loaded == [f"cluster_core.compat{name}" for name in ("", ".aliases", ".importer")]


@pytest.mark.slow
@pytest.mark.parametrize("files", [["main.py"], ["__init__.py", "main.py"]])
@pytest.mark.parametrize("imports", ["app.main, kotoba_server", "kotoba_server, app.main"])
def test_a_programs_own_app_package_is_left_alone(tmp_path, files, imports):
    (tmp_path / "app").mkdir()
    for name in files:
        (tmp_path / "app" / name).write_text("OWNER = 'user'")
    program = f"import {imports}; kotoba_server.create_app; print(app.main.OWNER)"
    assert run_python("-c", program, cwd=tmp_path) == "user\n"


def test_a_programs_own_app_module_is_left_alone(tmp_path):
    (tmp_path / "app.py").write_text("print('user')")
    assert run_python("-m", "app", cwd=tmp_path) == "user\n"


def run_with_hook(program, cwd):
    """Run with the hook of this checkout; the installed one is a copy, and may be older."""
    hook = f"import sys; sys.path.append({str(ROOT / 'app')!r}); import _kotoba_app_alias\n"
    return run_python("-S", "-c", hook + textwrap.dedent(program), cwd=cwd)


class DelegatingFinder:
    """Asks all other finders, as the import hooks of tracers and debuggers do."""

    def find_spec(self, name, path=None, target=None):
        others = (one for one in sys.meta_path if one is not self)
        return next(filter(None, (one.find_spec(name, path, target) for one in others)), None)


@pytest.mark.parametrize("position", [0, 1])
def test_a_programs_own_app_is_found_beside_a_delegating_finder(tmp_path, position):
    (tmp_path / "app.py").write_text("print('user')")
    install = f"sys.meta_path.insert({position}, DelegatingFinder())"
    program = f"{inspect.getsource(DelegatingFinder)}\n{install}\nimport app"
    assert run_with_hook(program, tmp_path) == "user\n"


def test_a_search_of_given_folders_for_app_is_left_to_other_finders(tmp_path):
    program = "print(sys.meta_path[0].find_spec('app', ['elsewhere']))"
    assert run_with_hook(program, tmp_path) == "None\n"


@pytest.mark.slow
def test_the_old_package_name_works_where_nothing_else_has_it(tmp_path):
    run_python("-c", "from app import HttpTransport, create_app", cwd=tmp_path)
    assert run_python("-m", "app", "--version", cwd=tmp_path).strip() == VERSION


def test_old_configuration_fields_set_their_successors():
    membership = MembershipConfig(fail_after_ms=7_000, heartbeat_interval_ms=100)
    assert membership.failure_timeout_ms == membership.fail_after_ms == 7_000
    assert dataclasses.replace(membership, fail_after_ms=8_000).failure_timeout_ms == 8_000
    assert dataclasses.replace(membership, failure_timeout_ms=9_000).fail_after_ms == 9_000
    raft = RaftConfig(log_keep_entries=10, log_entries_max=100)
    assert (raft.log_keep_bytes, raft.log_bytes_max) == (2_560, 25_600)
    assert (raft.log_keep_entries, raft.log_entries_max) == (10, 100)


async def test_an_index_is_declared_and_dropped_by_the_keyword_name(cluster):
    await cluster.declare_index("Person", name="age")
    await cluster.declare_index(label="Person", name="city", timeout_ms=20_000)
    assert (await cluster.drop_index(name="age", label="Person")).property == "age"
    kept = [index.property for index in await cluster.indexes() if index.state != "dropping"]
    assert kept == ["city"]


async def test_a_cluster_still_receives_calls_of_peers(cluster):
    assert b"node1" in await cluster.on_call("forming", b"")
    with pytest.raises(InvalidRequest):
        await cluster.on_call("unknown", b"")
    for name in ("on_frames", "on_peer_up", "on_peer_down"):
        assert getattr(cluster, name) == getattr(cluster.lifecycle, name)


def test_retired_functions_give_their_old_results():
    operation = operations.CreateNode(("Person",), {"age": 30})
    assert operations.decode_operation(operations.encode_operation(operation)) == operation
    result = operations.TransactionResult([], 5)
    assert operations.decode_transaction_result(operations.encode_result(result)) == result
    assert operations.batch_nonce("ann", "key").hex() == "7cf5eca0e1e9104734b706de89699326"
    assert events.CLUSTER_EVENT_TYPES[:2] == ("NodeJoined", "NodeLeft")
    with pytest.raises(TooLarge):
        operations.check_items({"a": [1, 2]}, bytes_max=1)


@pytest.mark.parametrize("words", [["--fail-after-ms=7000"], ["--fail-after-ms", "7000"]])
def test_an_old_flag_sets_its_successor(words, monkeypatch):
    from kotoba_server.cli.server import server_app

    given = []
    monkeypatch.setattr("kotoba_server.daemon.serve.serve", given.append)
    assert cli.run(server_app, "kotoba-cluster", words) == 0
    assert load_settings(NodeSettings, given[0]).failure_timeout_ms == 7_000


def test_an_old_subcommand_runs_its_successor(monkeypatch, capsys):
    program = typer.Typer()
    program.callback()(lambda: None)
    program.command("new")(lambda: print("ran"))
    monkeypatch.setitem(cli._RENAMED, "old", "new")
    assert cli.run(program, "program", ["old"]) == 0
    assert capsys.readouterr().out == "ran\n"


def test_an_old_variable_counts_unless_its_successor_is_given(monkeypatch):
    monkeypatch.setenv("KOTOBA_FAIL_AFTER_MS", "soon")
    with pytest.raises(SettingError, match="KOTOBA_FAIL_AFTER_MS"):
        load_settings(NodeSettings, {})
    monkeypatch.setenv("KOTOBA_FAIL_AFTER_MS", "7000")
    assert NodeSettings().cluster_config().membership.failure_timeout_ms == 7_000
    assert NodeSettings(fail_after_ms=8_000).fail_after_ms == 8_000
    monkeypatch.setenv("KOTOBA_FAILURE_TIMEOUT_MS", "9000")
    assert NodeSettings().failure_timeout_ms == 9_000


async def test_old_metrics_have_the_values_of_their_successors(cluster):
    async with client_of(create_app(cluster)) as client:
        text = (await client.get("/metrics")).text
    families = text_string_to_metric_families(text)
    values = {family.name: [one.value for one in family.samples] for family in families}
    assert values["kotoba_partition_replicas"] == [2]
    for old, new in aliases.METRICS.items():
        assert values[old] == values[new]


async def test_an_internal_application_receives_its_requests(cluster):
    async def internal(scope, receive, send):
        await send({"type": "http.response.start", "status": 204})
        await send({"type": "http.response.body"})

    async with client_of(create_app(cluster, internal=internal)) as client:
        assert (await client.post("/internal/call")).status_code == 204
        assert (await client.get("/v1/status")).status_code == 200


@pytest.fixture
def renamed_package(tmp_path, monkeypatch):
    """A package ``shop`` that became ``market``, with a module and a class renamed twice over."""
    (tmp_path / "market").mkdir()
    (tmp_path / "market/__init__.py").touch()
    (tmp_path / "market/cart.py").write_text(
        "class Cart:\n    size = 0\n    def add(self, count): self.size += count\n"
        "if __name__ == '__main__': print('run')\n"
    )
    finder = AliasFinder(
        {"shop": "market", "shop.bag": "shop.basket", "market.basket": "market.cart"},
        {"shop.basket": {"Basket": "Cart"}, "market.cart:Cart": {"put": "add", "n": "size"}},
        {"market.cart:Cart.add": {"many": "count"}},
    )
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "meta_path", [finder, *sys.meta_path])
    finder.register(importlib.import_module("market"))
    sys.modules["shop"] = sys.modules["market"]
    yield tmp_path
    for name in [name for name in sys.modules if name.partition(".")[0] in ("shop", "market")]:
        del sys.modules[name]


def test_rows_compose(renamed_package):
    from shop.bag import Basket

    assert Basket is importlib.import_module("market.cart").Cart
    basket = Basket()
    basket.n = 1
    basket.put(many=2)
    assert basket.size == basket.n == 3
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("shop.nothing")


def test_rows_apply_beside_a_delegating_finder(renamed_package):
    sys.meta_path.insert(1, DelegatingFinder())
    cart = importlib.import_module("market.cart")
    assert cart.Basket is cart.Cart


def test_an_old_path_runs_as_a_program(renamed_package, capsys):
    import runpy

    runpy.run_module("shop.bag", run_name="__main__")
    assert capsys.readouterr().out == "run\n"


def test_an_old_top_level_name_yields_to_another_package(renamed_package):
    (renamed_package / "shop").mkdir()
    (renamed_package / "shop/__init__.py").touch()
    (renamed_package / "shop/bag.py").write_text("OWNER = 'user'")
    importlib.invalidate_caches()
    del sys.modules["shop"]
    assert importlib.import_module("shop.bag").OWNER == "user"
