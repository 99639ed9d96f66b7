"""Tests the spans of Bolt statements with an in-memory exporter."""

import pytest
from opentelemetry import trace

from tests.app.bolt.wire import ALL, BEGIN, COMMIT, DISCARD, PULL, RESET, RUN, run
from tests.app.query_log.logged_server import PASSWORD, logged_server, new_user
from tests.app.test_database_isolation import ROOT_KEY

pytestmark = pytest.mark.slow

TRACEPARENT = f"00-{7:032x}-{9:016x}-01"


@pytest.fixture
async def server(spans, tmp_path):
    async with logged_server(tmp_path) as server:
        yield server


@pytest.fixture
async def wire(server):
    return await server.bolt.client(ROOT_KEY)


def statements(spans):
    return [span for span in spans.get_finished_spans() if span.name.startswith("RUN")]


async def test_each_statement_joins_the_trace_of_its_transaction(server, wire, spans):
    options = {"tx_metadata": {"traceparent": TRACEPARENT, "tracestate": "shop=1"}}
    create = run(f"CREATE ({{a: '{PASSWORD}', b: $b}})", b=PASSWORD)
    await wire.ask((BEGIN, options), create, ALL, create, ALL, (COMMIT,))
    await wire.ask((RUN, new_user("eve"), {}, options), ALL)
    found = statements(spans)
    assert [span.name for span in found] == ["RUN neo4j", "RUN neo4j", "RUN system"]
    assert found[0].attributes["db.query.text"] == "CREATE ({a: ?, b: $b})"
    for span in found:
        assert (span.parent.trace_id, span.parent.span_id) == (7, 9)
        assert (span.kind, span.context.trace_state["shop"]) == (trace.SpanKind.SERVER, "1")
        assert span.status.is_unset
        assert PASSWORD not in span.to_json()
    assert server.new_lines("event").count(("success",)) == 3


async def test_a_malformed_parent_begins_a_new_trace(wire, spans):
    values = ("", "nonsense", 7, None, [TRACEPARENT], {"a": 1}, "0" * 10_000)
    for value in values:
        options = {"tx_metadata": {"traceparent": value, "tracestate": value}}
        assert await wire.ask((RUN, "RETURN 1", {}, options), ALL) == ["SUCCESS"] * 2
    assert [span.parent for span in statements(spans)] == [None] * len(values)


async def test_a_failure_has_its_code_and_no_message(wire, spans):
    for text in f"RETRN '{PASSWORD}'", "RETURN date($text)":
        outcomes = await wire.ask(run(text, text=PASSWORD), ALL)
        await wire.ask((RESET,))
        (span,) = statements(spans)
        assert span.attributes["db.response.status_code"].removeprefix("Neo.") in outcomes
        assert not span.status.is_ok
        assert PASSWORD not in span.to_json()
        spans.clear()


async def test_the_span_of_a_stream_lasts_until_its_end(wire, spans):
    await wire.ask(run("UNWIND range(1, 1000000) AS i RETURN i"), (PULL, {"n": 1}))
    assert statements(spans) == []
    await wire.ask((DISCARD, {"n": -1}))
    assert [span.status.is_unset for span in statements(spans)] == [True]
