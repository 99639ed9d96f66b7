"""Tests of the basic client commands and their output."""

import io
import json
from typing import Any

import httpx
import pytest
import respx
from rich.console import Console

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.commands.tables import print_events_line, print_result, print_status

URL = "http://127.0.0.1:8080"
CID = "bafyreigh2akiscaildcqabsyg3dfr6chu3fgpregiymsck7e7aqa4s52zy"

STATUS: dict[str, Any] = {
    "cluster_id": "c0ffee" * 10,
    "node_id": "node1",
    "version": "0.1.0",
    "leader": "node2",
    "term": 3,
    "mode": "open",
    "cautions": [],
    "cypher_timeout_ms": 60_000,
    "cypher_timeout_ms_max": 3_600_000,
    "membership": {
        "nodes": [
            {
                "node_id": f"node{number}",
                "address": f"127.0.0.1:808{number - 1}",
                "state": state,
                "role": "voter",
                "zone": None,
                "leads": 21,
                "replicas": 64,
            }
            for number, state in ((1, "active"), (2, "active"), (3, "failed"))
        ]
    },
    "partitions": {
        "partition_count": 64,
        "replication_factor": 3,
        "without_leader": 2,
        "under_replicated": 64,
        "moving": 0,
        "variance": 0.2,
    },
    "replication": {
        "is_healthy": False,
        "replication_lag_ms": {"node2": 3.14},
        "total_queued_operations": 0,
        "operations_processed": 10452,
        "operations_failed": 1,
    },
    "storage": {"state": "ok", "disk_bytes": 1234, "disk_free_bytes": 5 << 30},
}
HEALTH = {"is_healthy": False, "failed_nodes_count": 1, "reasons": ["node3 has failed"]}
NODE = {
    "cid": CID,
    "version": CID,
    "labels": ["Person"],
    "properties": {"name": "Alice", "age": 30},
    "created_at": "1.00000",
    "updated_at": "1.00000",
}
STATISTICS = {"partitions": 64, "cluster_nodes": 3, "scanned": 1, "elapsed_ms": 4.2, "index": None}


def kotoba(*arguments: str) -> int:
    return run(client_app, "kotoba", list(arguments))


def printed(function: Any, *arguments: Any, width: int = 200) -> str:
    console = Console(file=io.StringIO(), width=width, highlight=False)
    function(console, *arguments)
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue()


def test_status_shows_no_size_for_a_store_that_cannot_open() -> None:
    storage = {"state": "full", "disk_bytes": 0, "disk_free_bytes": 0}
    text = printed(print_status, STATUS | {"storage": storage}, HEALTH)
    assert text.endswith("storage full, the store is not open\n")


def test_status_shows_members_leader_partitions_and_reasons() -> None:
    text = printed(print_status, STATUS, HEALTH)
    for part in (
        "not healthy",
        "leader node2 (term 3)",
        "node3 has failed",
        "kotoba issues",
        "3.1",
    ):
        assert part in text
    assert "64 partitions of 3 replicas: 2 without leader, 64 under-replicated" in text
    assert "node1: 10,452 operations, 1 failed" in text
    assert "5.0 GiB free" in text


@respx.mock
def test_json_status_includes_health(capsys: pytest.CaptureFixture[str]) -> None:
    respx.get(f"{URL}/v1/status").respond(json=STATUS)
    respx.get(f"{URL}/v1/health").respond(503, json=HEALTH)
    assert kotoba("status", "--json") == 0
    assert json.loads(capsys.readouterr().out)["health"] == HEALTH


@respx.mock
def test_detailed_status_adds_disk_and_memory_to_the_default_output(
    capsys: pytest.CaptureFixture[str],
) -> None:
    disk = {"disk_bytes": 1 << 20, "disk_free_bytes": 1 << 30}
    memory = {"memory_bytes": 1 << 29, "memory_budget_bytes": 1 << 31}
    servers = [
        {"node_id": "node1", "version": "0.9.0", "disk_state": "ok", **disk, **memory},
        {"node_id": "node2", "version": "0.8.0", "disk_state": "nearly_full", **disk},
    ]
    usage = {"servers": servers, "unreachable": ["node3"]}
    respx.get(f"{URL}/v1/status").respond(json=STATUS)
    respx.get(f"{URL}/v1/health").respond(503, json=HEALTH)
    route = respx.get(f"{URL}/v1/usage").respond(json=usage)
    assert (kotoba("status"), route.called) == (0, False)
    default = capsys.readouterr().out
    assert kotoba("status", "--detail") == 0
    added = capsys.readouterr().out.removeprefix(default).strip()
    assert [" ".join(line.split()) for line in added.splitlines()] == [
        "server release disk store free memory budget",
        "node1 0.9.0 ok 1.0 MiB 1.0 GiB 512.0 MiB 2.0 GiB",
        "node2 0.8.0 nearly full 1.0 MiB 1.0 GiB",
        "no response from node3",
    ]
    assert kotoba("status", "--detail", "--json") == 0
    assert json.loads(capsys.readouterr().out) == {**STATUS, "health": HEALTH, "usage": usage}


@respx.mock
@pytest.mark.parametrize("status", [403, 503])
def test_detailed_status_says_why_it_has_no_details(
    status: int, capsys: pytest.CaptureFixture[str]
) -> None:
    respx.get(f"{URL}/v1/status").respond(json=STATUS)
    respx.get(f"{URL}/v1/health").respond(503, json=HEALTH)
    respx.get(f"{URL}/v1/usage").respond(status, json={"status": status, "detail": "it is closed"})
    assert kotoba("status", "--detail") == 0
    output = capsys.readouterr()
    assert "5.0 GiB free" in output.out
    assert "it is closed" in output.err


def test_rows_print_as_a_property_table_with_full_cids() -> None:
    answer = {"rows": [NODE], "cursor": None, "truncated": False, "statistics": STATISTICS}
    text = printed(print_result, answer)
    assert CID in text
    assert "Alice" in text
    assert "1 row, 4.2 ms, 1 scanned, 64 partitions" in text


def test_on_a_narrow_terminal_each_value_has_a_line() -> None:
    lines = printed(print_result, {"rows": [NODE, NODE]}, width=70).splitlines()
    assert lines[:5] == [f"cid     {CID}", "labels  Person", "name    Alice", "age     30", ""]


def test_a_table_aligns_wide_characters_and_escapes_line_breaks() -> None:
    rows = [{"name": "言葉", "note": "a\nb"}, {"name": "x", "note": "[b]"}]
    lines = printed(print_result, {"rows": rows}).splitlines()
    assert [line.rstrip() for line in lines[:3]] == ["name  note", "言葉  a\\nb", "x     [b]"]


def test_a_path_is_printed_with_node_names() -> None:
    edge = {"cid": CID, "label": "KNOWS", "properties": {}}
    row = {"nodes": [NODE, NODE], "edges": [edge], "length": 1}
    text = printed(print_result, {"rows": [row], "truncated": True})
    assert "Alice, Alice" in text
    assert "KNOWS" in text
    assert "more exist" in text


def test_a_graph_prints_as_a_node_table_and_an_edge_table() -> None:
    bob = NODE | {"cid": CID[:-2] + "aa", "properties": {"name": "Bob"}}
    edge = {"cid": CID, "label": "KNOWS", "properties": {"since": 2020}}
    edge |= {"source_cid": NODE["cid"], "target_cid": bob["cid"]}
    lines = printed(print_result, {"rows": [{"nodes": [NODE, bob], "edges": [edge]}]}).splitlines()
    assert [line.split() for line in lines[:3]] == [
        ["cid", "labels", "name", "age"],
        [CID, "Person", "Alice", "30"],
        [bob["cid"], "Person", "Bob"],
    ]
    assert [line.split() for line in lines[4:6]] == [
        ["source", "label", "target", "since"],
        ["Alice", "KNOWS", "Bob", "2020"],
    ]
    assert lines[-1] == "2 nodes, 1 edge"


def test_an_ungrouped_count_has_no_group_column() -> None:
    lines = printed(print_result, {"rows": [{"group": None, "count": 7}]}).splitlines()
    assert [line.strip() for line in lines] == ["count", "7", "", "1 row"]


def test_a_narrow_terminal_truncates_no_address() -> None:
    lines = printed(print_status, STATUS, HEALTH, width=50).splitlines()
    assert sum("127.0.0.1:808" in line for line in lines) == 3
    assert "lag ms" in next(line for line in lines if line.startswith("server "))


def test_status_drops_the_role_column_on_a_narrow_terminal() -> None:
    whole, narrow = (printed(print_status, STATUS, HEALTH, width=width) for width in (80, 60))
    assert ("role" in whole, "role" in narrow) == (True, False)
    assert max(map(len, narrow.splitlines())) <= 60


def test_selected_columns_are_printed_in_full_and_in_order() -> None:
    biography = "x" * 100
    node = {**NODE, "properties": {"name": "Alice", "about": biography}}
    answer = {"rows": [node], "statistics": STATISTICS}
    text = printed(print_result, answer, ["about", "created_at", "name"])
    header, row = text.splitlines()[:2]
    assert header.split() == ["about", "created_at", "name"]
    assert row.split() == [biography, "1.00000", "Alice"]
    console = Console(file=io.StringIO())
    assert print_result(console, answer, ["name", "nick"]) == ["nick"]


@respx.mock
def test_all_pages_are_combined_into_one_result(capsys: pytest.CaptureFixture[str]) -> None:
    pages = [{"rows": [{"n": 1}], "cursor": "next"}, {"rows": [{"n": 2}], "cursor": None}]
    route = respx.post(f"{URL}/v1/query").mock(
        side_effect=[httpx.Response(200, json=page) for page in pages]
    )
    assert kotoba("query", "--all", "--json", '{"kind": "find_nodes"}') == 0
    assert json.loads(capsys.readouterr().out) == {"rows": [{"n": 1}, {"n": 2}], "cursor": None}
    assert [json.loads(call.request.content)["query"] for call in route.calls] == [
        {"kind": "find_nodes"},
        {"kind": "find_nodes", "cursor": "next"},
    ]


@respx.mock
@pytest.mark.parametrize(
    ("bound", "options", "code"),
    [("scanned", (), 1), ("limit", ("--all",), 1), ("limit", (), 0), ("history", ("--all",), 0)],
)
def test_a_query_fails_if_it_lacks_rows_that_were_asked_for(bound, options, code) -> None:
    answer = {"rows": [{"n": 1}], "cursor": None, "truncated": True, "bound": bound}
    respx.post(f"{URL}/v1/query").respond(json=answer)
    assert kotoba("query", *options, '{"kind": "traverse"}') == code


@respx.mock
@pytest.mark.parametrize("status", [200, 404])
def test_terminal_control_sequences_in_data_are_escaped(
    status: int, capsys: pytest.CaptureFixture[str]
) -> None:
    name = "\x1b]52;c;cm0gLXJmIH4=\x07 \x9b2J Zoë"  # fills the clipboard, and clears the screen
    answer = {"rows": [{"name": name}], "code": "not_found", "detail": name}
    respx.post(f"{URL}/v1/query").respond(status, json=answer)
    kotoba("query", '{"kind": "find_nodes"}')
    told = "".join(capsys.readouterr())
    assert "]52;c;cm0gLXJmIH4= 2J Zoë" in told
    assert told.replace("\n", "").isprintable()


@respx.mock
def test_a_column_is_named_after_its_property(capsys: pytest.CaptureFixture[str]) -> None:
    respx.post(f"{URL}/v1/query").respond(json={"rows": [{"[/b]shop:book:id": 1}]})
    kotoba("query", '{"kind": "find_nodes"}')
    assert "[/b]shop:book:id" in capsys.readouterr().out


@respx.mock
def test_the_first_available_server_is_used() -> None:
    respx.get("http://a:1/readyz").mock(side_effect=httpx.ConnectError("no"))
    respx.get("http://b:1/readyz").respond(503)
    respx.get("http://c:1/readyz").respond(200)
    asked = respx.post("http://c:1/v1/query").respond(json={"rows": []})
    urls = ("--url", "http://a:1,http://b:1", "--url=http://c:1")
    assert kotoba("query", *urls, '{"kind": "count"}') == 0
    assert asked.called


def test_an_event_is_one_line() -> None:
    event = {"type": "NodeFailed", "node_id": "node3", "at": "2026-01-01T00:00:00Z", "id": "7"}
    assert printed(print_events_line, event).split() == [
        "2026-01-01T00:00:00Z",
        "NodeFailed",
        "node_id=node3",
    ]


def test_an_event_line_shows_the_entity_after_the_change() -> None:
    entity = {**NODE, "label": "KNOWS", "source_cid": "bafya", "target_cid": "bafyb"}
    event = {"type": "Change", "op": "create_edge", "cid": CID, "timestamp": "1.00000"}
    line = printed(print_events_line, {**event, "version": CID, "entity": entity})
    assert line.split()[2:] == [
        "op=create_edge",
        f"cid={CID}",
        "source_cid=bafya",
        "target_cid=bafyb",
        "name=Alice",
        "age=30",
    ]


@respx.mock
def test_a_bare_query_is_wrapped_and_options_go_with_it() -> None:
    route = respx.post(f"{URL}/v1/query").respond(json={"rows": []})
    assert kotoba("query", '{"kind": "count"}', "--consistency=eventual", "--timeout-ms=7") == 0
    assert json.loads(route.calls[0].request.content) == {
        "query": {"kind": "count"},
        "consistency": "eventual",
        "timeout_ms": 7,
    }


@respx.mock
def test_a_complete_request_is_sent_unchanged() -> None:
    route = respx.post(f"{URL}/v1/query").respond(json={"rows": []})
    assert kotoba("query", '{"query": {"kind": "count"}, "as_of": "1.00000"}') == 0
    assert json.loads(route.calls[0].request.content)["as_of"] == "1.00000"


@respx.mock
def test_an_operation_requests_forwarding_to_the_leader() -> None:
    route = respx.post(f"{URL}/v1/operations?forward=true").respond(201, json={"cid": CID})
    assert kotoba("op", '{"op": "create_node"}', "--idempotency-key=k") == 0
    assert json.loads(route.calls[0].request.content) == {"op": "create_node"}
    assert route.calls[0].request.headers["Idempotency-Key"] == "k"


@respx.mock
def test_a_list_is_sent_as_a_batch_and_any_failure_fails_the_command(
    capsys: pytest.CaptureFixture[str],
) -> None:
    results = [{"cid": CID}, {"error": {"code": "not_found", "detail": "?"}}]
    respx.post(f"{URL}/v1/operations/batch").respond(
        json={"results": results, "succeeded": 1, "failed": 1}
    )
    assert kotoba("op", "[{}, {}]") == 1
    assert "1 of 2 operations failed" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["op", "query"])
@pytest.mark.parametrize(
    ("text", "why"),
    [
        ('{"a": 100000000000000000000}', "100000000000000000000 is an int outside of 64 bits"),
        ('{"a": 1, "a": 2}', "the key 'a' occurs twice in one object"),
        ("{", "no JSON: "),
        ('{"a": ' + "[" * 300 + "]" * 300 + "}", "lists or objects are nested too deeply"),
    ],
)
def test_input_that_cannot_be_sent_unchanged_is_refused(
    command: str, text: str, why: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert kotoba(command, text) == 2
    assert capsys.readouterr().err.startswith(f"kotoba: this cannot be sent: {why}")


@respx.mock
def test_an_error_response_is_printed_as_one_line(capsys: pytest.CaptureFixture[str]) -> None:
    problem = {
        "code": "no_leader",
        "detail": "partition 3 has no leader",
        "errors": [{"where": "query.kind", "why": "unknown"}],
    }
    respx.post(f"{URL}/v1/query").mock(
        return_value=httpx.Response(503, json=problem, headers={"Retry-After": "1"})
    )
    assert kotoba("query", "{}") == 1
    assert capsys.readouterr().err == (
        "kotoba: no_leader: partition 3 has no leader (query.kind: unknown) (retry in 1 s); "
        "who is missing: kotoba members\n"
    )


@respx.mock
def test_a_response_that_is_not_a_problem_document_is_reported(
    capsys: pytest.CaptureFixture[str],
) -> None:
    respx.get(f"{URL}/v1/status").respond(502, text="<html>")
    assert kotoba("status") == 1
    assert "502 Bad Gateway" in capsys.readouterr().err
