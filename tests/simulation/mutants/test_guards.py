"""Tests of the guards: a mutant that has drifted or crashes is reported as faulty."""

import asyncio
import inspect
from contextlib import suppress
from types import SimpleNamespace

import pytest

from tests.simulation.harness.loop import SimLoop
from tests.simulation.mutants.guards import FaultyMutant, guarded


class Store:
    def put(self, key, value=None, *, sync=False):
        return "stored"

    async def flush(self):
        return "flushed"

    def scan(self):
        yield "row"

    @property
    def size(self):
        return 1

    @classmethod
    def open(cls, path):
        return cls()


def replacing(name, replacement):
    return guarded(lambda patch: patch.setattr(Store, name, replacement))


@pytest.mark.parametrize(
    ("name", "replacement", "problem"),
    [
        ("put", lambda self, *, sync=False: None, "too many positional"),
        ("put", lambda self, key, *, sync=False: None, "too many positional"),
        ("put", lambda self, key, value, *, sync=False: None, "missing .* 'value'"),
        ("put", lambda self, key, value=None: None, "unexpected keyword argument 'sync'"),
        ("put", lambda self, key, value=None, *, sync: None, "missing .* 'sync'"),
        ("put", lambda *_, sync=False: None, "unexpected keyword argument 'value'"),
        ("flush", lambda self: None, "must be async"),
        ("size", property(lambda: 0), "too many positional"),
        ("open", classmethod(lambda cls: None), "too many positional"),
    ],
)
def test_a_replacement_that_rejects_a_valid_call_is_faulty(name, replacement, problem):
    original = vars(Store)[name]
    with pytest.raises(FaultyMutant, match=f"Store.{name} .*{problem}"):
        replacing(name, replacement).__enter__()
    assert vars(Store)[name] is original


def test_an_entry_of_a_dispatch_table_is_checked():
    table = {"put": Store.put}
    with pytest.raises(FaultyMutant, match="too many positional"):
        guarded(lambda patch: patch.setitem(table, "put", lambda self: None)).__enter__()


def test_variadic_parameters_need_a_variadic_replacement():
    module = SimpleNamespace(log=lambda *parts: None)
    with pytest.raises(FaultyMutant, match=r"\(\*parts\)"):
        guarded(lambda patch: patch.setattr(module, "log", lambda: None)).__enter__()


def test_fitting_replacements_take_effect_until_the_block_ends():
    async def flush(self):
        return "lost"

    def scan(self):
        yield "phantom"

    def mutate(patch):
        patch.setattr(Store, "put", lambda *args, **kwargs: "dropped")
        patch.setattr(Store, "flush", flush)
        patch.setattr(Store, "scan", scan)
        patch.setattr(Store, "size", property(lambda self: 0))
        patch.setattr(Store, "open", classmethod(lambda cls, folder: folder))

    store = Store()
    with guarded(mutate):
        assert (store.put("k"), list(store.scan()), store.size) == ("dropped", ["phantom"], 0)
        assert Store.open("data") == "data"
        assert inspect.iscoroutinefunction(Store.flush)
        with pytest.raises(StopIteration, match="lost"):
            store.flush().send(None)  # a suspension would shift the schedule of every seed
    assert (store.put("k"), list(store.scan()), store.size) == ("stored", ["row"], 1)


async def crashing_flush(self):
    return self.renamed


def crashing_scan(self):
    yield self.renamed


@pytest.mark.parametrize(
    ("name", "replacement", "use"),
    [
        ("put", lambda *_, **__: len(1), lambda store: store.put("k")),
        ("put", lambda self, k, value=None, sync=False: None, lambda store: store.put(key="k")),
        ("flush", crashing_flush, lambda store: store.flush().send(None)),
        ("scan", crashing_scan, lambda store: list(store.scan())),
        ("size", property(lambda self: self.renamed), lambda store: store.size),
    ],
)
def test_a_programming_error_is_faulty_even_if_it_is_swallowed(name, replacement, use):
    with pytest.raises(FaultyMutant), replacing(name, replacement), suppress(Exception):
        use(Store())


def test_a_programming_error_overrides_the_failure_that_follows():
    def run():
        with suppress(AttributeError):
            list(Store().scan())
        raise AssertionError("the cluster is not ready")

    with pytest.raises(FaultyMutant, match="renamed"), replacing("scan", crashing_scan):
        run()


def test_a_programming_error_in_a_callback_of_the_mutant_is_faulty():
    def put(self, *_, **__):
        asyncio.get_running_loop().call_soon(lambda: self.renamed)

    async def run():
        Store().put("k")
        await asyncio.sleep(1)

    with (
        pytest.raises(FaultyMutant, match="renamed"),
        replacing("put", put),
        asyncio.Runner(loop_factory=SimLoop) as runner,
    ):
        runner.run(run())


def test_a_result_that_the_caller_cannot_use_is_faulty():
    with pytest.raises(FaultyMutant, match="NoneType"), replacing("scan", lambda self: None):
        list(Store().scan())


def test_other_errors_of_a_replacement_pass_through():
    def put(*_, **__):
        raise OSError("the disk is full")

    with pytest.raises(OSError, match="full"), replacing("put", put):
        Store().put("k")
