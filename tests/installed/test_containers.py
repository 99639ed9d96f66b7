"""Tests the Docker commands in docs/operate/docker.md: ``make test-containers``.

The commands run in a copy of the repository under another project name, so the user's containers
and volumes are not touched. The image ``kotoba-db-cluster`` is built too, and the documented ports
must be free.
"""

import json
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import httpx
import neo4j
import pytest

from kotoba_server.daemon.dev_cluster import are_free
from tests.documents import (
    COMMAND_S,
    ROOT,
    Shell,
    blocks_of,
    copy_of_the_project,
    typed_in,
)
from tests.machine import connect_driver
from tests.prerequisites import missing
from tests.sessions import START, check, session_of, wait_until_ready
from tests.waiting import eventually

BUILD_S: Final = 1800.0
pytestmark = [pytest.mark.process, pytest.mark.timeout(2 * BUILD_S)]

DOCUMENT: Final = ROOT / "docs/operate/docker.md"
PROJECT: Final = f"kotoba-test-{os.getpid()}"
IMAGE: Final = f"{PROJECT}-server"
LABEL: Final = f"com.docker.compose.project={PROJECT}"
SECURE: Final = "docker compose -f compose.yaml -f compose.secure.yaml"
PROMETHEUS: Final = "http://127.0.0.1:9090/api/v1"
GRAFANA: Final = "http://127.0.0.1:3000/api"
WEIGHTS: Final = "MATCH (a:Stone)-[:ON]->(b) RETURN a.weight, b.weight"


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A copy of the repository. The first ``up`` builds its image."""
    for question in (("docker", "version"), ("docker", "compose", "version")):
        asked = subprocess.run(["env", *question], capture_output=True, text=True, check=False)
        if asked.returncode != 0:
            missing("docker", asked.stderr)
    assert are_free(8080, 5), "something listens at one of the ports 8080 to 8084"
    yield copy_of_the_project(tmp_path_factory.mktemp("containers") / "copy")
    subprocess.run(["docker", "image", "rm", "--no-prune", IMAGE], check=False)


@pytest.fixture
def shell(project: Path) -> Iterator[Shell]:
    with Shell(project, {}) as opened:
        opened.do(f"export COMPOSE_PROJECT_NAME={PROJECT}; shopt -s expand_aliases")
        yield opened
        opened.run(f"docker ps -aq --filter label={LABEL} | xargs -r docker rm --force")
        opened.do(f"{SECURE} --profile '*' down --volumes")


def do(shell: Shell, section: str) -> list[str]:
    """Run the commands of a section of the document and return their outputs."""
    commands = typed_in(DOCUMENT, under=section)
    assert commands
    return [shell.do(command, BUILD_S) for command in commands]


def get(url: str) -> Any:
    """Return the JSON response, or None if the request fails."""
    try:
        return httpx.get(url, trust_env=False, timeout=COMMAND_S).raise_for_status().json()
    except httpx.HTTPError:
        return None


def wait_until_watched(nodes: int) -> None:
    def are_ready() -> bool:
        answer = get(f"{PROMETHEUS}/query?query=kotoba_ready==1")
        return answer is not None and len(answer["data"]["result"]) == nodes

    eventually(are_ready, COMMAND_S, f"Prometheus sees {nodes} nodes")


def cypher(url: str, statement: str, **options: Any) -> list[list[Any]]:
    with neo4j.GraphDatabase.driver(url, **options) as driver:
        return [record.values() for record in driver.execute_query(statement).records]


def test_the_quickstart_works_with_containers(shell: Shell) -> None:
    up, status, *_ = typed_in(DOCUMENT)
    shell.do(up, BUILD_S)
    shell.do_until(status, "insecure")

    session = session_of(ROOT / "docs/start/quickstart.md", under="Survive a server failure")
    for command in session[3:-1]:
        if command.text == "kill -9 %1":
            shell.do("docker compose kill node1")
        elif command.text.startswith(START):
            shell.do("docker compose start node1")
            wait_until_ready([8080])
        elif command.text.endswith(" status"):  # with other addresses than the session shows
            health = command.shown.partition("  ")[0]
            shell.do_until(f"{command.text} | grep '^{health}'")
        else:
            check(command, shell)


def test_an_application_in_another_container_connects(shell: Shell) -> None:
    shell.do(typed_in(DOCUMENT)[0], BUILD_S)
    routed, bolt, http = re.findall(r"`(\w+://node1:\d+)` (?:or|\|)", DOCUMENT.read_text())
    program = (
        "import kotoba_client, kotoba_plugin, neo4j; "
        f"neo4j.GraphDatabase.driver('{bolt}').execute_query('CREATE (:Stone)'); "
        f"neo4j.GraphDatabase.driver('{routed}').execute_query('MATCH (s) SET s.weight = 6 * 7'); "
        f"print(kotoba_client.Client('{http}').cypher('MATCH (s) RETURN s.weight').value())"
    )
    run = f"docker run --rm --network {PROJECT}_default --entrypoint python {IMAGE}"
    assert shell.do(f"{run} -c {shlex.quote(program)}").strip() == "42"


def test_three_containers_scale_to_five_and_are_monitored_upgraded_and_stopped(
    shell: Shell, project: Path
) -> None:
    up, status, *_ = typed_in(DOCUMENT)
    shell.do(up, BUILD_S)
    assert shell.do_until(status).startswith("healthy")
    cypher("neo4j://127.0.0.1:7687", "CREATE (:Stone {weight: 3})-[:ON]->(:Stone {weight: 5})")

    do(shell, "Grow to five")
    shell.do_until("kotoba members", "5 servers, all well")
    shell.do_until("kotoba rebalance", "every replica is where it belongs")
    for port in range(7687, 7692):
        assert cypher(f"bolt://127.0.0.1:{port}", WEIGHTS) == [[3, 5]]

    do(shell, "Monitoring")
    wait_until_watched(5)
    assert get(f"{PROMETHEUS}/rules")["data"]["groups"]
    (budgets,) = get(f"{PROMETHEUS}/query?query=sum(kotoba_memory_budget_bytes)")["data"]["result"]
    assert float(budgets["value"][1]) <= int(shell.do("docker info --format '{{.MemTotal}}'"))

    before = images_of_the_three(shell)
    assert len(before) == 1
    with (project / "Dockerfile").open("a") as changed:
        changed.write("LABEL version=next\n")
    do(shell, "Stop and upgrade")
    assert not before & images_of_the_three(shell)
    assert cypher("neo4j://127.0.0.1:7687", WEIGHTS) == [[3, 5]]

    shell.do("docker compose --profile '*' stop")
    assert set(inspect(shell, "node1 node2 node3 node4 node5", ".State.ExitCode")) == {"0"}
    shell.do("docker compose --profile '*' down")
    shell.do("docker compose --profile five up --detach --wait", BUILD_S)
    assert cypher("neo4j://127.0.0.1:7687", WEIGHTS) == [[3, 5]]


def inspect(shell: Shell, services: str, field: str) -> list[str]:
    containers = f"$(docker compose --profile '*' ps --all --quiet {services})"
    return shell.do(f"docker inspect --format '{{{{{field}}}}}' {containers}").split()


def images_of_the_three(shell: Shell) -> set[str]:
    return set(inspect(shell, "node1 node2 node3", ".Image"))


def test_grafana_shows_the_dashboard_to_any_visitor(shell: Shell) -> None:
    probe = (
        "docker compose run --rm --no-TTY --entrypoint sh grafana -c 'command -v grafana || true'"
    )
    if "bin/grafana" not in shell.do(f"{probe} < /dev/null", BUILD_S):
        missing("grafana", "this image lacks the program")
    do(shell, "Monitoring")
    drawn = json.loads((ROOT / "monitoring/grafana/dashboards/kotoba.json").read_text())
    found = eventually(lambda: get(f"{GRAFANA}/search"), COMMAND_S, "Grafana has a dashboard")
    assert drawn["title"] in [one["title"] for one in found]


def test_with_keys_and_tls_a_key_is_required_and_prometheus_has_one(
    shell: Shell, project: Path
) -> None:
    _, _, inside, *_, outside = do(shell, "Keys and TLS")
    for status in (inside, outside):
        assert "node3" in status
        assert "insecure" not in status
    assert "key" in shell.run("kotoba --url https://127.0.0.1:8080 --tls-ca ca.crt status")
    trusted = neo4j.TrustCustomCAs(str(project / "ca.crt"))
    tls = {"encrypted": True, "trusted_certificates": trusted}
    shop = ("shop", (project / "shop.key").read_text().strip())
    assert cypher("neo4j://127.0.0.1:7687", "RETURN 1", auth=shop, **tls) == [[1]]
    with pytest.raises(neo4j.exceptions.AuthError):
        cypher("bolt://127.0.0.1:7687", "RETURN 1", **tls)
    shell.do("secure --profile five --profile monitoring up --detach --wait", BUILD_S)
    wait_until_watched(5)


def test_the_image_runs_without_compose(shell: Shell, tmp_path: Path) -> None:
    """Three loopback addresses stand in for the three machines."""
    if os.geteuid() != 0:
        missing("root", "it gives files to the user of the image")
    make_key, certs, *_ = typed_in(ROOT / "docs/operate/tls.md")
    build, chown, run = typed_in(DOCUMENT, under="On several machines")
    for command in (make_key, certs, f"cp admin.key certs/* {tmp_path}", build, chown):
        shell.do(here(command, tmp_path), BUILD_S)
    for number in (1, 2, 3):
        own = run.replace("node1", f"node{number}").replace(f"10.0.0.{number}:", "10.0.0.1:")
        own = own.replace("ADDRESS=10.0.0.1", f"ADDRESS=10.0.0.{number}")
        volume = f"--label {LABEL} --volume {PROJECT}_node{number}:"
        shell.do(here(own.replace("--volume kotoba:", volume), tmp_path))
    healthy = f"docker ps --quiet --filter label={LABEL} --filter health=healthy"
    shell.do_until(f"{healthy} | wc -l", "3")
    client = "kotoba --url https://127.0.0.3:8080 --tls-ca certs/ca.crt --key-file admin.key"
    shell.do_until(f"{client} members", "3 servers, all well")
    connect_driver(shell, "127.0.0.3")


def test_an_image_with_plugins_serves_a_test_suite(shell: Shell, tmp_path: Path) -> None:
    """The library is one that the build needs anyway, so an offline mirror has it."""
    page, image = ROOT / "docs/use/plugins.md", f"{PROJECT}-plugins"
    (tmp_path / "plugins").mkdir()
    (tmp_path / "plugins/acme.py").write_text(f"import hatchling\n{blocks_of(page, 'py')[0]}")
    dockerfile = blocks_of(page, "text", under="Ship a plugin")[0]
    (tmp_path / "Dockerfile").write_text(dockerfile.replace("networkx", "hatchling"))
    shell.do(typed_in(DOCUMENT, under="On several machines")[0], BUILD_S)
    shell.do(f"docker build --tag {image} {tmp_path}", BUILD_S)
    (arguments,) = re.findall(r"`(test --.*?)`", (ROOT / "docs/use/embedding.md").read_text())
    try:
        shell.do(f"docker run --detach --label {LABEL} -p 127.0.0.1:7687:7687 {image} {arguments}")
        healthy = f"docker ps --quiet --filter label={LABEL} --filter health=healthy"
        shell.do_until(f"{healthy} | wc -l", "1")
        cypher("bolt://127.0.0.1:7687", "CREATE (:Post {votes: 40, days: 14})")
        score = "MATCH (p:Post) RETURN acme.score(p)"
        assert cypher("neo4j://127.0.0.1:7687", score, auth=("neo4j", "any")) == [[10.0]]
    finally:
        shell.do(f"docker image rm --force --no-prune {image}")


def here(command: str, tls: Path) -> str:
    return command.replace("10.0.0.", "127.0.0.").replace("/etc/kotoba", str(tls))
