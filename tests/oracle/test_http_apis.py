"""Sends the same requests to the HTTP APIs of a real Neo4j and of Kotoba, and compares the answers.

Ids, bookmarks, times, plans and the wording of messages may differ.
"""

import asyncio
import json

import httpx
import pytest

from benchmarks.neo4j_server import QUICK_START, Neo4jMissing, neo4j_server
from kotoba_server.daemon.dev_cluster import HOST, free_run
from tests.fuzz.runs import serving
from tests.prerequisites import missing

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

QUERY, TX, TYPED = "/db/neo4j/query/v2", "/db/neo4j/tx", "application/vnd.neo4j.query"
VALUES = """RETURN 1, -1.5, 1e20, 1e-7, 0.0 / 0.0, -1.0 / 0, null, true, 'a[é"', [1, [2], []], {},
{a: {b: date('2020-01-02')}}, time('12:00+01:00'), localtime('12:00:01.5'), date('-0001-01-01'),
datetime('2020-01-02T03:04:00Z'), datetime('2020-01-02T03:04:05.000001[Europe/Berlin]'),
localdatetime('2020-01-02T03:04'), duration('P1Y2M3DT4H5M6.5S'), duration({days: -1, seconds: 0.5}),
point({x: 1, y: 2e10}), point({x: 1, y: 2, z: 3}), point({longitude: 1, latitude: 2}),
point({longitude: 1, latitude: 2, height: 3})"""
GRAPH = (
    "CREATE p = (a:A {k: 1, d: date('2020-01-02'), l: [1, 2]})<-[r:T {w: 1.5}]-(b:B) "
    "RETURN a, r, p, [a, 1, [b]], {n: a}"
)
STATEMENTS = (
    *(VALUES, GRAPH, "CREATE ()", "MATCH (:A)-[r]-() RETURN r LIMIT 1", "MATCH (n:Nope) RETURN n"),
    *("EXPLAIN RETURN 1", "PROFILE RETURN 1", "CALL () { CREATE () } IN TRANSACTIONS"),
    *("RETUR", "RETURN $missing", "RETURN 1 / 0", "UNWIND [0] AS x CREATE ({k: 1 / x})"),
    *("CREATE (:U {k: 1}), (:U {k: 1})", "UNWIND range(1, 30000) AS x RETURN x"),
)
TYPED_VALUES = {
    "Null": None,
    "Boolean": True,
    "Integer": "-9",
    "Float": "NaN",
    "String": "x",
    "Base64": "AQI=",
    "Date": "2020-01-02",
    "Time": "12:00:00+01:00",
    "LocalTime": "12:00:01",
    "OffsetDateTime": "2020-01-01T00:00:00+01:00",
    "LocalDateTime": "2020-01-01T00:00:00",
    "ZonedDateTime": "2020-01-02T03:04:05+01:00[Europe/Berlin]",
    "Duration": "P1DT2S",
    "Point": "SRID=9157;POINT Z (1.0 2.0 3.0)",
    "List": [{"$type": "Map", "_value": {"a": {"$type": "Integer", "_value": "1"}}}],
}
OPAQUE = {"message", "description", "title", "bookmarks", "lastBookmarks", "commit", "expires"}
OPAQUE |= {"id", "startNode", "endNode", "queryPlan", "profiledQueryPlan", "root"}


def normal(document):
    if isinstance(document, list):
        return list(map(normal, document))
    if not isinstance(document, dict):
        return document
    found = {
        key: type(value).__name__ if is_opaque(key) else normal(value)
        for key, value in document.items()
        if key != "category"  # the transactional API has none
    }
    if "graph" in found:
        found["graph"]["nodes"].sort(key=lambda node: node.get("labels", []))
    return found


def is_opaque(key):
    return key in OPAQUE or key.lower().replace("_", "").endswith("elementid")


def listed(*texts, **options):
    return {"statements": [{"statement": text, **options} for text in texts]}


def converse(url):
    """Return each request with its normalized response."""
    log = []

    def send(path, body=None, method="POST", **headers):
        content = body if isinstance(body, str | None) else json.dumps(body)
        headers = {"content_type": "application/json", **headers}
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        response = http.request(method, path, content=content, headers=named)
        document = response.json() if response.content else None
        kind = response.headers.get("content-type"), "location" in response.headers
        log.append((f"{method} {content} {headers}", response.status_code, kind, normal(document)))
        return document

    with httpx.Client(base_url=url, timeout=120, trust_env=False) as http:
        send(QUERY, {"statement": "CREATE CONSTRAINT FOR (u:U) REQUIRE u.k IS UNIQUE"})
        for text in STATEMENTS:
            for accept in ("application/json", TYPED):
                send(QUERY, {"statement": text, "includeCounters": True}, accept=accept)
            send(f"{TX}/commit", listed(text, includeStats=True))
            send(f"{TX}/commit", listed(text, resultDataContents=["GRAPH", "row"]))
        _send_parameters(send)
        _send_mistakes(send)
        _send_transactions(send)
    return log


def _send_parameters(send):
    for name, value in TYPED_VALUES.items():
        body = {"statement": "RETURN $p", "parameters": {"p": {"$type": name, "_value": value}}}
        send(QUERY, body, content_type=TYPED, accept=TYPED)
        send(QUERY, body, content_type=TYPED)
        send(QUERY, body)
    body = {"statement": "CREATE (:Bytes {b: $p})"}
    send(
        QUERY,
        {**body, "parameters": {"p": {"$type": "Base64", "_value": "Af8="}}},
        content_type=TYPED,
    )
    send(f"{TX}/commit", listed("MATCH (n:Bytes) RETURN n, n.b"))
    send(f"{TX}/commit", listed("RETURN $p", parameters={"p": [1, 1.0, None, {"/": "x"}]}))


def _send_mistakes(send):
    for body in ({}, "{", {"statement": "RETURN 1", "unknown": 1}):
        send(QUERY, body)
    send(QUERY, {"statement": "RETURN $p", "parameters": {"p": 1}}, content_type=TYPED)
    send(QUERY, {"statement": "CREATE ()", "accessMode": "read"})
    send(QUERY, {"statement": "RETURN 1"}, content_type="text/plain")
    send(QUERY, method="GET")
    send("/db/neo4j/nothing", method="GET")
    send("/db/absent/query/v2", {"statement": "RETURN 1"})
    send("/db/absent/tx", listed())
    for body in ({}, "{", "", listed(), listed("CREATE (:Lost)", "RETUR", "RETURN 2")):
        send(f"{TX}/commit", body)
    send(f"{TX}/commit", listed("CREATE ()"), access_mode="READ")
    deleting = "CREATE (n:A {k: 1}) DELETE n RETURN n"
    send(f"{TX}/commit", listed(deleting, resultDataContents=["row", "graph"]))


def _send_transactions(send):
    count = "OPTIONAL MATCH (n:Counted) RETURN count(n)"
    for ending in ("commit", "rollback", "failure"):
        begun = send(f"{QUERY}/tx", {"statement": "CREATE (:Counted)"})
        query = f"{QUERY}/tx/{begun['transaction']['id']}"
        tx = send(TX, listed("CREATE (:Counted)"))["commit"].removesuffix("/commit")
        for path, body_of in (query, lambda text: {"statement": text}), (tx, listed):
            send(path, body_of(count))
            send(path, {} if path is query else listed())
            if ending == "commit":
                send(f"{path}/commit", body_of("RETURN 3"))
            elif ending == "rollback":
                send(path, method="DELETE")
            else:
                send(path, body_of("RETURN 1 / 0"))
            send(path, body_of("RETURN 1"))
        send(QUERY, {"statement": count})
    send(f"{QUERY}/tx", {"statement": "RETUR"})
    send(TX, listed("RETUR"))


async def differences(neo4j_url):
    async with serving(keys=False) as (_, address):
        ours = await asyncio.to_thread(converse, f"http://{address}")
    theirs = await asyncio.to_thread(converse, neo4j_url)
    assert len(ours) > 100
    return [pair for pair in zip(ours, theirs, strict=True) if pair[0] != pair[1]]


async def test_the_answers_are_those_of_neo4j(tmp_path):
    address = f"{HOST}:{free_run(1)}"
    try:
        with neo4j_server(tmp_path, jvm_options=QUICK_START, http_address=address):
            assert await differences(f"http://{address}") == []
    except Neo4jMissing as error:
        missing("maven", str(error))
