"""Tests docs/operate/query-log.md with a server process."""

import gzip
import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

import httpx
import neo4j
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run, node_command
from tests.documents import ROOT
from tests.prerequisites import require
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT = ROOT / "docs/operate/query-log.md"


@pytest.fixture
def cluster(tmp_path):
    options = {"query_log_dir": tmp_path / "log", "partition_count": 1}
    with LocalCluster(1, options=options) as cluster:
        cluster.wait_ready()
        yield cluster


def test_logrotate_and_a_shutdown_lose_no_line(cluster, tmp_path):
    require("logrotate")
    folder, rules, sent = tmp_path / "log", tmp_path / "rules", []
    example = DOCUMENT.read_text().split("```text")[1].split("```")[0]
    rules.write_text(example.replace("/var/log/kotoba", str(folder)))
    rules.chmod(0o600)

    def rotate():
        for _ in range(5):
            eventually(lambda: any(path.stat().st_size for path in folder.glob("*.jsonl")), 60)
            subprocess.run(["logrotate", "-f", "-s", tmp_path / "state", rules], check=True)

    with ThreadPoolExecutor() as pool, httpx.Client(base_url=cluster.urls[0]) as client:
        rotating = pool.submit(rotate)
        while not rotating.done():
            sent.append(f"RETURN {len(sent)}")
            client.post("/v1/cypher", json={"statement": sent[-1]}).raise_for_status()
        rotating.result()
    cluster.stop()
    files = sorted(folder.glob("node1*"), reverse=True)
    contents = b"".join(
        gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()
        for path in files
    )
    assert len(files) == 6
    assert [json.loads(line)["query"] for line in contents.splitlines()] == sent


def test_an_unwritable_log_is_an_issue_until_it_is_repaired(cluster, tmp_path):
    with httpx.Client(base_url=cluster.urls[0], timeout=60) as client:
        moved = (tmp_path / "log").rename(tmp_path / "moved")
        eventually(lambda: "query_log_failed" in client.get("/v1/issues").text, 60)
        assert client.post("/v1/cypher", json={"statement": "RETURN 1"}).status_code == 503
        assert client.get("/readyz").is_success
        moved.rename(tmp_path / "log")
        eventually(lambda: "query_log_failed" not in client.get("/v1/issues").text, 60)
        assert client.post("/v1/cypher", json={"statement": "RETURN 1"}).is_success


def test_a_server_does_not_start_without_its_log(tmp_path):
    (tmp_path / "node1.jsonl").mkdir()
    command = node_command({"data_dir": tmp_path / "data", "query_log_dir": tmp_path})
    ended = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert ended.returncode == 2
    assert "--query-log-dir: cannot write" in ended.stderr


@pytest.mark.parametrize("options", [{}, {"processes": 1}])
def test_standard_output_has_only_the_lines_of_the_log(tmp_path, options):
    address = f"127.0.0.1:{free_run(1)}"
    folders = {"data_dir": tmp_path / "data", "query_log_dir": tmp_path / "log"}
    command = node_command({"address": address, "partition_count": 1, **folders, **options})
    command += ["--query-log-stdout", "--query-log-mask-literals", "--stop-on-stdin-eof"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe) as server:
        assert any(b"ready in" in line for line in server.stderr)
        for statement in ("RETURN 42", "RETRN 'Ada'"):
            httpx.post(f"http://{address}/v1/cypher", json={"statement": statement}, timeout=60)
        output, _ = server.communicate(timeout=120)
    (file,) = (tmp_path / "log").glob("node1*")
    for lines in (output, file.read_bytes()):
        queries = [json.loads(line)["query"] for line in lines.splitlines()]
        assert queries == ["RETURN ******", "RETRN ******"]


def test_a_server_without_its_log_attracts_no_clients(tmp_path):
    options = {"query_log_dir": tmp_path, "partition_count": 3}
    with LocalCluster(3, options=options, bolt_port=free_run(3)) as cluster:
        cluster.wait_settled()
        healthy, _, failing = cluster.nodes.values()
        (tmp_path / "link").symlink_to(tmp_path)
        with (
            neo4j.GraphDatabase.driver(f"bolt://{healthy.bolt_address}") as driver,
            httpx.Client(base_url=failing.url, timeout=60) as client,
        ):

            def is_routed_to():
                table = driver.execute_query("CALL dbms.routing.getRoutingTable({}, 'neo4j')")
                return failing.bolt_address in str(table.records[0]["servers"])

            eventually(is_routed_to, 60)
            log = (tmp_path / "link").replace(tmp_path / f"{failing.node_id}.jsonl")
            eventually(lambda: not is_routed_to(), 60)
            for path in ("/readyz", "/readyz/caught-up", "/v1/health"):
                response = client.get(path)
                assert (response.status_code, "query log" in response.text) == (503, True)
            assert 'kotoba_refusing{cause="query_log"} 1' in client.get("/metrics").text
            for number in range(20):  # the keys spread over all leaders
                client.post(
                    f"{healthy.url}/v1/operations",
                    json={"op": "create_node", "properties": {}},
                    headers={"Idempotency-Key": f"key-{number}"},
                    follow_redirects=True,
                ).raise_for_status()
            with (
                neo4j.GraphDatabase.driver(f"bolt://{failing.bolt_address}") as direct,
                direct.session() as session,
                pytest.raises(neo4j.exceptions.TransientError, match="query log"),
            ):
                session.run("RETURN 1")
            log.unlink()
            eventually(is_routed_to, 60)
