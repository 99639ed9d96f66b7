"""Tests of the import loader: chunks, retries, resumption and failed rows."""

import asyncio
import contextlib
import gc
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api, GaveUp
from kotoba_server.importer.ledger import Ledger, LedgerFailed
from kotoba_server.importer.loading import loader as loader_module
from kotoba_server.importer.loading.loader import FileReport, Loader
from kotoba_server.importer.model.sources import Source
from kotoba_server.importer.planning.derived import identify
from kotoba_server.importer.progress import Meter
from tests.app.importer import fake_node
from tests.app.importer.fake_node import FakeNode, cid_of

NODES = ":ID,name\n" + "".join(f"p{n},Person {n}\n" for n in range(10))
EDGES = ":START_ID,:END_ID,n:int\n" + "".join(f"p{n},p{(n + 1) % 10},{n}\n" for n in range(10))


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kotoba_client.routing.PAUSE_S", 0.001)


@pytest.fixture
def people(tmp_path: Path) -> Source:
    return source(tmp_path, "people.csv", NODES)


@pytest.fixture
def knows(tmp_path: Path) -> Source:
    return source(tmp_path, "knows.csv", EDGES, "edges")


@pytest.fixture
def ledger(tmp_path: Path) -> Iterator[Ledger]:
    one = Ledger(tmp_path / "state")
    yield one
    one.close()


def source(tmp_path: Path, name: str, text: str, kind: str = "nodes") -> Source:
    path = tmp_path / name
    path.write_text(text)
    labels = ("KNOWS",) if kind == "edges" else ("Person",)
    return Source(path=path, kind=kind, format="csv", labels=labels)  # type: ignore[arg-type]


async def identified(*sources):
    return await identify(sources, lambda size: None)


async def load(
    node: FakeNode,
    ledger: Ledger,
    *sources: Source,
    patience_s: float = 5.0,
    errors_max: int | None = None,
) -> list[FileReport]:
    async with Api(node.url, patience_s=patience_s) as api:
        loader = Loader(
            api, ledger, Meter(None), connections=2, chunk_rows=3, errors_max=errors_max
        )
        return await loader.load(await identified(*sources))


def names_of(node: FakeNode) -> Counter[str]:
    return Counter(
        one["properties"]["name"] for one in node.entities.values() if one["op"] == "create_node"
    )


async def test_nodes_are_loaded_before_the_edges_that_refer_to_them(
    node: FakeNode, ledger: Ledger, people: Source, knows: Source
) -> None:
    reports = await load(node, ledger, knows, people)
    assert [(report.source.kind, report.rows, report.failed) for report in reports] == [
        ("nodes", 10, 0),
        ("edges", 10, 0),
    ]
    by_name = {
        one["properties"].get("name"): cid for cid, one in node.entities.items() if "labels" in one
    }
    edges = [one for one in node.entities.values() if one["op"] == "create_edge"]
    assert {
        (edge["source_cid"], edge["target_cid"], edge["properties"]["n"]) for edge in edges
    } == {(by_name[f"Person {n}"], by_name[f"Person {(n + 1) % 10}"], n) for n in range(10)}


async def test_completed_work_is_not_repeated(
    node: FakeNode, ledger: Ledger, people: Source
) -> None:
    await load(node, ledger, people)
    sent = len(node.keys)
    (report,) = await load(node, ledger, people)
    assert report.again
    assert (report.rows, report.written) == (10, 10)
    assert len(node.keys) == sent


async def test_a_file_modified_at_any_offset_is_not_considered_loaded(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    # The row in the middle is far from both ends.
    lines = [f"{'x' * 700_000}{n}" for n in range(5)]
    await load(node, ledger, source(tmp_path, "a.csv", "name\n" + "\n".join(lines)))
    lines[2] = lines[2].replace("x2", "y2")
    (report,) = await load(node, ledger, source(tmp_path, "a.csv", "name\n" + "\n".join(lines)))
    assert not report.again
    assert names_of(node)[lines[2]] == 1


async def test_a_file_modified_while_others_are_loaded_is_detected(
    node: FakeNode, ledger: Ledger, people: Source, knows: Source
) -> None:
    text = knows.path.read_text()

    def change(operation: dict[str, Any]) -> None:
        knows.path.write_text(text + "p1,p2,99\n")

    node.failing = change
    with pytest.raises(CommandFailed, match="was changed while"):
        await load(node, ledger, people, knows)
    assert {one["op"] for one in node.entities.values()} == {"create_node"}
    node.failing = lambda operation: None
    await load(node, ledger, people, knows)
    assert sum(one["op"] == "create_edge" for one in node.entities.values()) == 11


async def test_a_file_that_grows_during_the_load_is_not_marked_complete(
    node: FakeNode, ledger: Ledger, people: Source
) -> None:
    def grow(operation: dict[str, Any]) -> None:
        with people.path.open("a") as stream:
            stream.write("\n")

    node.failing = grow
    with pytest.raises(CommandFailed, match="was changed while"):
        await load(node, ledger, people)


@pytest.mark.parametrize(
    "trouble",
    [(503, "overloaded"), (504, "timeout"), (429, "rate_limited"), (507, "storage_full")],
)
async def test_transient_errors_cause_no_duplicate_writes(
    node: FakeNode, ledger: Ledger, people: Source, trouble: tuple[int, str]
) -> None:
    node.trouble = [trouble] * 6
    node.executed_before_trouble = True
    (report,) = await load(node, ledger, people)
    assert report.written == 10
    assert len(node.keys) == 4 + 6
    assert names_of(node) == Counter({f"Person {n}": 1 for n in range(10)})


async def test_retryable_operations_are_resent_with_their_chunk(
    node: FakeNode, ledger: Ledger, people: Source
) -> None:
    left = {"Person 4": 3, "Person 9": 1}

    def failing(operation: dict[str, object]) -> str | None:
        name = operation["properties"]["name"]  # type: ignore[index]
        left[name] = left.get(name, 0) - 1
        return "conflict" if left[name] >= 0 else None

    node.failing = failing
    (report,) = await load(node, ledger, people)
    assert report.failed == 0
    assert len(node.entities) == 10


@pytest.mark.slow
async def test_an_interruption_neither_loses_nor_duplicates_rows(
    node: FakeNode, tmp_path: Path, people: Source, knows: Source
) -> None:
    for trouble in ([], [(503, "no_leader")] * 3):
        # Each attempt is cut off at a request whose work is done but whose answer is lost.
        for working in range(1, 9):
            ledger = Ledger(tmp_path / "state")
            node.executed_before_trouble = True
            node.trouble = [*trouble, *[None] * working, *[(500, "internal")] * 50]
            with contextlib.suppress(CommandFailed):
                await load(node, ledger, people, knows)
            ledger.close()
    node.trouble = []
    ledger = Ledger(tmp_path / "state")
    await load(node, ledger, people, knows)
    ledger.close()
    assert names_of(node) == Counter({f"Person {n}": 1 for n in range(10)})
    edges = [one for one in node.entities.values() if one["op"] == "create_edge"]
    assert sorted(edge["properties"]["n"] for edge in edges) == list(range(10))


async def test_ctrl_c_is_handled_while_completed_chunks_are_skipped(
    node: FakeNode, ledger: Ledger, people: Source
) -> None:
    node.trouble = [None, None, None, (500, "internal")]
    with pytest.raises(CommandFailed, match="internal"):
        await load(node, ledger, people)
    passed = 0

    class Interrupting(Meter):
        def advanced(self, source: Source, *, position: int, rows: int, skipped: bool) -> None:
            nonlocal passed
            passed += 1
            loading.cancel()

    async with Api(node.url, patience_s=5.0) as api:
        loader = Loader(api, ledger, Interrupting(None), connections=1, chunk_rows=3)
        loading = asyncio.create_task(loader.load(await identified(people)))
        with pytest.raises(asyncio.CancelledError):
            await loading
    assert passed == 1


async def test_failed_rows_are_reported_with_line_numbers(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    nodes = source(tmp_path, "a.csv", ":ID,age:int\np1,1\np2,x\np1,3\np3,99\n")
    edges = source(
        tmp_path, "b.csv", f":START_ID,:END_ID\np1,p2\np1,p3\np1,{cid_of('x')}\np1,p1\n", "edges"
    )
    node.failing = lambda one: "invalid_request" if one["properties"].get("age") == 99 else None
    reports = await load(node, ledger, nodes, edges)
    assert [(report.written, report.failed) for report in reports] == [(1, 3), (2, 2)]
    assert [(Path(name).name, e.line, e.code) for name, e in ledger.chunks.errors()] == [
        ("a.csv", 3, "unreadable"),
        ("a.csv", 4, "repeated_key"),
        ("a.csv", 5, "invalid_request"),
        ("b.csv", 2, "unknown_key"),
        ("b.csv", 3, "unknown_key"),
    ]


async def test_an_edge_of_a_failed_row_is_not_attached_to_the_exported_node(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    good, refused, unreadable, other = (cid_of(name) for name in ("a", "b", "c", "d"))
    text = f"age:int,:ID\n1,{good}\n99,{refused}\nx,{unreadable}\n"
    nodes = source(tmp_path, "a.csv", text)
    ends = f"{good},{refused}\n{unreadable},{good}\n{good},{other}\n"
    edges = source(tmp_path, "b.csv", f":START_ID,:END_ID\n{ends}", "edges")
    node.failing = lambda one: "invalid_request" if one["properties"].get("age") == 99 else None
    await load(node, ledger, nodes, edges)
    assert [(error.line, error.code) for _, error in ledger.chunks.errors()] == [
        (3, "invalid_request"),
        (4, "unreadable"),
        (2, "unknown_key"),
        (3, "unknown_key"),
    ]
    (edge,) = (one for one in node.entities.values() if one["op"] == "create_edge")
    assert edge["target_cid"] == other, "no row is called that: it is a node of the database"


async def test_a_corrected_row_takes_the_import_id_of_the_failed_row(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    node.failing = lambda one: "invalid_request" if one["properties"].get("age") == 99 else None
    await load(node, ledger, source(tmp_path, "a.csv", ":ID,age:int\np1,99\np2,x\np3,3\n"))
    corrected = source(tmp_path, "b.csv", ":ID,age:int\np1,1\np2,2\np3,4\np1,5\n")
    edges = source(tmp_path, "c.csv", ":START_ID,:END_ID\np1,p2\n", "edges")
    reports = await load(node, ledger, corrected, edges)
    assert [(report.written, report.failed) for report in reports] == [(2, 2), (1, 0)]
    assert [(Path(name).name, error.line, error.code) for name, error in ledger.chunks.errors()][
        2:
    ] == [
        ("b.csv", 4, "repeated_key"),
        ("b.csv", 5, "repeated_key"),
    ]
    (edge,) = (one for one in node.entities.values() if one["op"] == "create_edge")
    ends = [node.entities[edge[end]]["properties"]["age"] for end in ("source_cid", "target_cid")]
    assert ends == [1, 2]


async def test_failed_edges_are_retried_once_their_nodes_exist(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    node.failing = lambda one: "invalid_request" if one["properties"].get("n") == 99 else None
    edges = source(tmp_path, "b.csv", ":START_ID,:END_ID,n:int\np1,p1,1\np2,p2,99\n", "edges")
    _, report = await load(node, ledger, source(tmp_path, "a.csv", ":ID\np2\n"), edges)
    assert report.failed == 2
    node.failing = lambda one: None
    _, report = await load(node, ledger, source(tmp_path, "c.csv", ":ID\np1\n"), edges)
    assert (report.written, report.failed) == (2, 0)
    assert ledger.chunks.error_count() == 0
    assert len(set(node.keys)) == len(node.keys), "other operations need a key of their own"
    (report,) = await load(node, ledger, edges)
    assert report.again


async def test_failed_nodes_are_not_retried_before_an_unfinished_file(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    nodes = source(tmp_path, "a.csv", ":ID,n:int\np1,99\n")
    edges = source(tmp_path, "b.csv", ":START_ID,:END_ID\np1,p1\n" + "p2,p2\n" * 3, "edges")
    names = source(tmp_path, "c.csv", ":ID\np2\n")
    node.failing = lambda one: "invalid_request" if one["properties"].get("n") == 99 else None
    node.executed_before_trouble = True
    node.trouble = [None, None, (500, "internal"), (500, "internal")]
    with pytest.raises(CommandFailed, match="internal"):
        await load(node, ledger, nodes, names, edges)
    node.trouble = []  # the first error may have cancelled the second chunk before it arrived
    node.failing = lambda one: None
    reports = await load(node, ledger, nodes, names, edges)
    assert [report.written for report in reports] == [0, 1, 3], "as in the first attempt"
    assert len(node.entities) == 4
    reports = await load(node, ledger, nodes, names, edges)
    assert [report.written for report in reports] == [1, 1, 4], "the edge of p1 is retried"


@pytest.mark.slow
async def test_import_ids_resolve_identically_in_every_attempt(
    node: FakeNode, tmp_path: Path
) -> None:
    node.failing = lambda one: "invalid_request" if one["properties"].get("age") == 99 else None
    # Each name comes again in the chunk after the next, while the first may be on its way.
    refused = source(tmp_path, "a.csv", ":ID,age:int\n" + "".join(f"p{n},99\n" for n in range(6)))
    text = ":ID,age:int\n" + "".join(f"p{n % 6},{n}\n" for n in range(12))
    corrected = source(tmp_path, "b.csv", text)
    for working in [*range(1, 8), 99]:
        ledger = Ledger(tmp_path / "state")
        node.executed_before_trouble = True
        node.trouble = [*[None] * working, *[(500, "internal")] * 50]
        with contextlib.suppress(CommandFailed):
            await load(node, ledger, refused, corrected)
        ledger.close()
    assert sorted(one["properties"]["age"] for one in node.entities.values()) == list(range(6))


async def test_too_many_bad_rows_abort_the_import(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    nodes = source(tmp_path, "a.csv", "a:int\n" + "x\n" * 9)
    with pytest.raises(CommandFailed, match="more than 2 rows failed"):
        await load(node, ledger, nodes, errors_max=2)


async def test_the_same_command_resumes_after_too_many_bad_rows(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    nodes = source(tmp_path, "a.csv", "name,a:int\n" + "bad,x\n" * 6 + "good,1\n" * 6)
    with pytest.raises(CommandFailed, match="run the same command to resume"):
        await load(node, ledger, nodes, errors_max=5)
    assert ledger.chunks.error_count() == 6, "two chunks"
    (report,) = await load(node, ledger, nodes, errors_max=5)
    assert (report.written, report.failed) == (6, 6)


@pytest.mark.usefixtures("request_clock")
async def test_a_full_disk_is_waited_for_and_fails_no_row(
    node: FakeNode, ledger: Ledger, people: Source
) -> None:
    full = {f"Person {n}" for n in range(10) if n % 2}

    def failing(operation: dict[str, Any]) -> str | None:
        return "storage_full" if operation["properties"]["name"] in full else None

    node.failing = failing
    with pytest.raises(GaveUp, match="storage_full: it is storage_full"):
        await load(node, ledger, people, patience_s=10)
    assert ledger.chunks.error_count() == 0
    full.clear()
    (report,) = await load(node, ledger, people)
    assert (report.written, report.failed) == (10, 0)
    assert names_of(node) == Counter({f"Person {n}": 1 for n in range(10)})


async def test_a_stalled_import_reports_what_it_waits_for(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kotoba_server.connection.api._TOLD_AFTER_S", 0.0)
    told: list[str] = []
    async with Api(node.url, patience_s=5.0, waiting=told.append) as api:
        node.trouble = [(507, "storage_full")] * 2
        node.answers = [{}]
        await api.request("POST", "/v1/query", body={"query": {"kind": "get"}})
    assert told == ["storage_full: it is storage_full"] * 2


# A batch of bounded length


@pytest.fixture
def wide(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, node: FakeNode) -> Source:
    """Rows whose JSON is many times as long as they are, so that two of them fill a batch."""
    node.body_bytes_max = 4096
    monkeypatch.setattr(loader_module, "_BATCH_BYTES", 3000)
    columns = [f"{'x' * 20}{n}:int" for n in range(40)]
    text = ",".join(["name", *columns]) + "\n"
    text += "".join(",".join([f"Person {n}", *["1"] * 40]) + "\n" for n in range(10))
    return source(tmp_path, "wide.csv", text)


async def test_rows_that_are_large_as_json_are_split_into_several_batches(
    node: FakeNode, ledger: Ledger, wide: Source
) -> None:
    (report,) = await load(node, ledger, wide)
    assert (report.written, report.failed) == (10, 0)
    assert names_of(node) == Counter({f"Person {n}": 1 for n in range(10)})
    lines = sorted(int(key.rpartition(":")[2]) for key in node.keys)
    assert lines == [2, 4, 5, 7, 8, 10, 11], "chunks of three rows, batches of two"


@pytest.mark.slow
async def test_batch_boundaries_are_the_same_in_every_attempt(
    node: FakeNode, tmp_path: Path, wide: Source
) -> None:
    for working in range(1, 7):
        ledger = Ledger(tmp_path / "state")
        node.executed_before_trouble = True
        node.trouble = [*[None] * working, *[(500, "internal")] * 50]
        with contextlib.suppress(CommandFailed):
            await load(node, ledger, wide)
        ledger.close()
    node.trouble = []
    ledger = Ledger(tmp_path / "state")
    await load(node, ledger, wide)
    ledger.close()
    assert names_of(node) == Counter({f"Person {n}": 1 for n in range(10)})


async def test_a_row_that_no_batch_can_hold_fails_alone(
    node: FakeNode, ledger: Ledger, tmp_path: Path, wide: Source
) -> None:
    nodes = source(tmp_path, "a.csv", f"name\nshort\n{'x' * 3000}\nlast\n")
    (report,) = await load(node, ledger, nodes)
    assert (report.written, report.failed) == (2, 1)
    assert [(error.line, error.code) for _, error in ledger.chunks.errors()] == [(3, "too_large")]


async def test_json_that_is_too_deep_fails_alone(
    node: FakeNode, ledger: Ledger, tmp_path: Path
) -> None:
    path = tmp_path / "a.ndjson"
    path.write_text('{"a": ' + "[" * 300 + "]" * 300 + '}\n{"a": 1}\n')
    (report,) = await load(node, ledger, Source(path=path, kind="nodes", format="ndjson"))
    assert (report.written, report.failed) == (1, 1)
    assert [(error.line, error.code) for _, error in ledger.chunks.errors()] == [(1, "unreadable")]


@pytest.mark.usefixtures("request_clock")
async def test_retries_stop_at_the_time_limit(
    node: FakeNode, ledger: Ledger, people: Source
) -> None:
    node.trouble = [(503, "no_leader")] * 10_000
    with pytest.raises(GaveUp, match="no_leader: it is no_leader"):
        await load(node, ledger, people, patience_s=10)


async def test_an_import_state_belongs_to_one_cluster(
    node: FakeNode, ledger: Ledger, people: Source
) -> None:
    await load(node, ledger, people)
    node.cluster_id = "c2"
    with pytest.raises(LedgerFailed, match=r"another cluster.* add --again"):
        await load(node, ledger, people)


async def test_a_new_file_cannot_precede_an_unfinished_one(
    node: FakeNode, ledger: Ledger, tmp_path: Path, people: Source, knows: Source
) -> None:
    node.trouble = [None] * 5 + [(500, "internal")] * 9
    with pytest.raises(CommandFailed, match="internal"):
        await load(node, ledger, people, knows)
    node.trouble = []
    more = source(tmp_path, "more.csv", ":ID\np99\n")
    with pytest.raises(LedgerFailed, match=r"knows.csv is unfinished"):
        await load(node, ledger, people, more, knows)
    await load(node, ledger, people, knows)
    await load(node, ledger, people, more, knows)
    assert len(node.entities) == 21


def test_an_import_state_is_locked_against_concurrent_use(tmp_path: Path) -> None:
    ledger = Ledger(tmp_path / "state")
    with pytest.raises(LedgerFailed, match="another import uses it"):
        Ledger(tmp_path / "state")
    ledger.close()
    Ledger(tmp_path / "state").close()
    (tmp_path / "else").write_text("something else, long enough to be no database" * 99)
    with pytest.raises(LedgerFailed, match="not a state file"):
        Ledger(tmp_path / "else")


async def test_retry_after_is_honored(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fake_node, "RETRY_AFTER_S", "0.2")
    async with Api(node.url, patience_s=5.0) as api:
        node.trouble = [(503, "overloaded")]
        node.answers = [{}]
        began = time.monotonic()
        await api.request("POST", "/v1/query", body={"query": {"kind": "get"}})
        assert time.monotonic() - began > 0.2 / 2, "half of it at least"


ROOMY = {"batch_operations_max": 5, "body_bytes_max": 16 << 20}


@pytest.mark.parametrize(
    ("first", "later", "lines"),
    [
        (ROOMY, {**ROOMY, "batch_operations_max": 4}, [2, 7]),
        ({**ROOMY, "batch_operations_max": 4}, ROOMY, [2, 6, 10]),
        ({**ROOMY, "body_bytes_max": 1 << 19}, ROOMY, [2, 6, 10]),
    ],
)
async def test_chunks_of_edges_fit_the_limits_at_the_first_attempt(
    node, ledger, people, knows, monkeypatch, first, later, lines
):
    async def load_edges(limits):
        node.limits = limits
        async with Api(node.url, patience_s=5.0) as api:
            await Loader(api, ledger, Meter(None), connections=1).load(await identified(knows))

    monkeypatch.setattr(loader_module, "CHUNK_ROWS", 4)
    monkeypatch.setattr(loader_module, "NEW_EDGES_CHUNK_ROWS", 5)
    await load(node, ledger, people)
    node.keys.clear()
    node.trouble = [None, (500, "internal")]
    with pytest.raises(CommandFailed, match="internal"):
        await load_edges(first)
    await load_edges(later)
    assert sorted({int(key.rpartition(":")[2]) for key in node.keys}) == lines


async def test_sent_batches_are_freed_without_garbage_collection(node, ledger, people):
    def batches():
        requests = (one for one in gc.get_objects() if type(one) is httpx.Request)
        return [
            one for one in requests if ledger.import_id in one.headers.get("idempotency-key", "")
        ]

    gc.disable()
    try:
        await load(node, ledger, people)
        assert batches() == []
    finally:
        gc.enable()


async def test_an_overloaded_batch_is_repeated_alone_for_as_long_as_it_advances(
    node: FakeNode, ledger: Ledger, people: Source
) -> None:
    attempts = Counter[int]()

    def one_more_each_time(operation: dict[str, Any]) -> str | None:
        number = int(operation["properties"]["name"][-1])
        attempts[number] += 1
        return "overloaded" if attempts[number] <= 1 + number % 3 else None

    node.failing = one_more_each_time
    (report,) = await load(node, ledger, people)
    assert report.written == len(node.entities) == 10
    repeats = [key for place, key in enumerate(node.keys) if key in node.keys[:place]]
    assert repeats == sorted(repeats, key=repeats.index)
