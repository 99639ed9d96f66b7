"""Tests that migrations and loaders finish beside an application that writes without pause.

The application updates single nodes of the label that a job scans, and inserts into that label.
It never retries. None of its writes may fail, and no job may overwrite one.
"""

import itertools
import random
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import httpx
import neo4j
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.seeds import reported_seed
from tests.waiting import eventually

pytestmark = [pytest.mark.full, pytest.mark.process]

RESIDENTS = range(1_000)
"""The ids of the people that exist from the start. The application inserts newcomers."""
CITIES = 10
NEW_CITY = CITIES
"""The city of every newcomer."""
WITHIN_S = 30.0
"""The timeout of every wait and transaction. Only a starved one reaches it."""
WITHIN_MS = int(WITHIN_S * 1000)
WRITES = 8
"""Writes that each writer must finish before a job, and again after it."""
INSERT_EVERY = 4
KOTOBA = [sys.executable, "-c", "from kotoba_server.cli import client; client()"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder, options = tmp_path_factory.mktemp("cluster"), {"partition_count": 6}
    with LocalCluster(folder=folder, options=options, bolt_port=free_run(3)) as three:
        three.wait_settled()
        with bolt_session(three, "node1") as session:
            run(session, "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.id IS UNIQUE")
            run(session, "CALL db.awaitIndexes()")
            people = "UNWIND $ids AS id CREATE (:Person {id: id, city: id % $cities})"
            run(session, people, ids=list(RESIDENTS), cities=CITIES)
        yield three


@pytest.fixture
def session(cluster):
    """The job's session. The graph has no newcomers yet."""
    with bolt_session(cluster, "node1") as opened:
        run(opened, "MATCH (p:Person {city: $city}) DETACH DELETE p", city=NEW_CITY)
        yield opened


@contextmanager
def bolt_session(cluster, server):
    url = f"bolt://{cluster.nodes[server].bolt_address}"
    with neo4j.GraphDatabase.driver(url) as driver, driver.session() as opened:
        yield opened


def run(session, statement, **parameters):
    """Return the rows of an auto-commit statement, which the driver does not retry."""
    return session.run(neo4j.Query(statement, timeout=WITHIN_S), parameters).values()


def execute_write(session, statement, **parameters):
    @neo4j.unit_of_work(timeout=WITHIN_S)
    def work(transaction):
        return transaction.run(statement, parameters).values()

    return session.execute_write(work)


def http_client(cluster, server):
    url = cluster.nodes[server].url
    return httpx.Client(base_url=url, timeout=2 * WITHIN_S, follow_redirects=True, trust_env=False)


def post(client, path, **body):
    response = client.post(path, json=body)
    assert response.is_success, response.text
    return response.json()


def values_of(session, name):
    """Return the property ``name`` of each person who has it, by id."""
    statement = f"MATCH (p:Person) WHERE p.{name} IS NOT NULL RETURN p.id, p.{name} AS value"
    return dict(run(session, statement))


class Writer:
    """A client of the application. It updates a property of its own, and records what it wrote."""

    property_name: str

    def __init__(self, new_ids):
        self._new_ids = new_ids
        self.writes = 0
        self.updated = {}
        self.inserted = []

    def write_until(self, stop):
        choices = random.Random(f"{reported_seed()} {self.property_name}")
        while not stop.is_set():
            if self.writes % INSERT_EVERY:
                person, value = choices.choice(RESIDENTS), next(self._new_ids)
                self.update(person, value)
                self.updated[person] = value
            else:
                person = next(self._new_ids)
                self.insert(person)
                self.inserted.append(person)
            self.writes += 1


class BoltWriter(Writer):
    property_name = "seen"

    def __init__(self, new_ids, session):
        super().__init__(new_ids)
        self._session = session

    def update(self, person, value):
        run(self._session, "MATCH (p:Person {id: $id}) SET p.seen = $value", id=person, value=value)

    def insert(self, person):
        run(self._session, "CREATE (:Person {id: $id, city: $city})", id=person, city=NEW_CITY)


class JsonWriter(Writer):
    property_name = "polled"

    def __init__(self, new_ids, client, cids):
        super().__init__(new_ids)
        self._client = client
        self._cids = cids

    def update(self, person, value):
        self._send(op="update_node", cid=self._cids[person], properties={"polled": value})

    def insert(self, person):
        self._send(op="create_node", labels=["Person"], properties={"id": person, "city": NEW_CITY})

    def _send(self, **operation):
        post(self._client, f"/v1/operations?timeout_ms={WITHIN_MS}", **operation)


@contextmanager
def application(cluster, session):
    """Write through two other servers. Yields the ids of the people that a job must find."""
    cids = dict(run(session, "MATCH (p:Person) RETURN p.id, elementId(p)"))
    new_ids, stop = itertools.count(len(RESIDENTS)), threading.Event()

    def wait_for_writes():
        goals = {writer: writer.writes + WRITES for writer in writers}

        def have_written():
            for thread in filter(lambda thread: thread.done(), threads):
                thread.result()
            return all(writer.writes >= goal for writer, goal in goals.items())

        eventually(have_written, WITHIN_S, "writes of both writers")

    def people():
        return set(RESIDENTS).union(*(writer.inserted for writer in writers))

    with (
        bolt_session(cluster, "node2") as bolt,
        http_client(cluster, "node3") as http,
        ThreadPoolExecutor() as pool,
    ):
        writers = [BoltWriter(new_ids, bolt), JsonWriter(new_ids, http, cids)]
        threads = [pool.submit(writer.write_until, stop) for writer in writers]
        try:
            wait_for_writes()
            yield people()
            wait_for_writes()
        finally:
            stop.set()
    for writer, thread in zip(writers, threads, strict=True):
        thread.result()
        assert writer.updated.items() <= values_of(session, writer.property_name).items()
    assert values_of(session, "id").keys() == people()


def increment(name):
    """Return a SET clause whose result shows how often it was applied."""
    return f"SET p.{name} = coalesce(p.{name}, 0) + 1"


def assert_incremented_once(session, name, people, reported):
    """Newcomers who arrived during the job may be included, if the job has counted them."""
    counters = values_of(session, name)
    assert people <= counters.keys()
    assert set(counters.values()) == {1}
    assert len(counters) == reported


def test_an_update_of_a_whole_label_finishes(cluster, session):
    with application(cluster, session) as people:
        [[count]] = run(session, f"MATCH (p:Person) {increment('plan')} RETURN count(*)")
    assert_incremented_once(session, "plan", people, count)


def test_an_update_of_a_whole_label_finishes_over_http(cluster, session):
    statement = f"MATCH (p:Person) {increment('tier')}"
    with application(cluster, session) as people, http_client(cluster, "node1") as client:
        response = post(client, "/v1/cypher", statement=statement, timeout_ms=WITHIN_MS)
    assert_incremented_once(session, "tier", people, response["statistics"]["properties_set"])


def test_an_update_in_transactions_finishes(cluster, session):
    batches = f"CALL (p) {{ {increment('level')} }} IN TRANSACTIONS"
    with application(cluster, session) as people:
        [[count]] = run(session, f"MATCH (p:Person) {batches} RETURN count(*)")
    assert_incremented_once(session, "level", people, count)


def test_periodic_iterate_finishes_without_a_failed_batch(cluster, session):
    statement = """
        CALL apoc.periodic.iterate('MATCH (p:Person) RETURN p', $action, {batchSize: 1000})
        YIELD committedOperations, failedBatches, errorMessages
        RETURN committedOperations, failedBatches, errorMessages"""
    with application(cluster, session) as people:
        [[count, failed, errors]] = run(session, statement, action=increment("stage"))
    assert (failed, errors) == (0, {})
    assert_incremented_once(session, "stage", people, count)


def test_a_managed_transaction_stores_the_aggregate_that_it_returns(cluster, session):
    statement = """
        MATCH (p:Person) WITH p.city AS city, count(*) AS size
        MERGE (c:City {id: city}) SET c.size = size
        RETURN city, size"""
    with application(cluster, session) as people:
        rows = execute_write(session, statement)
    assert sorted(run(session, "MATCH (c:City) RETURN c.id, c.size")) == sorted(rows)
    sizes = dict(rows)
    assert len(people) <= sum(sizes.values()) <= len(values_of(session, "id"))
    del sizes[NEW_CITY]
    assert sizes == dict.fromkeys(range(CITIES), len(RESIDENTS) // CITIES)


def test_a_loader_links_nodes_by_key_in_managed_transactions(cluster, session):
    statement = """
        UNWIND $pairs AS pair
        MATCH (a:Person {id: pair[0]}), (b:Person {id: pair[1]})
        MERGE (a)-[:FOLLOWS]->(b)
        RETURN count(*)"""
    batches = [[[a, (a + step) % len(RESIDENTS)] for a in RESIDENTS[::2]] for step in (1, 3, 5)]
    with application(cluster, session):
        for pairs in batches:
            assert execute_write(session, statement, pairs=pairs) == [[len(pairs)]]
    links = run(session, "MATCH (a)-[:FOLLOWS]->(b) RETURN a.id, b.id")
    assert sorted(links) == sorted(itertools.chain(*batches))


def test_an_algorithm_writes_its_result(cluster, session):
    run(session, "MATCH (p:Person) WHERE p.id % 2 = 1 CREATE (p)-[:VOUCHES_FOR]->(p)")
    projection = "CALL gds.graph.project('trust', 'Person', 'VOUCHES_FOR') YIELD nodeCount"
    write = "CALL gds.degree.write('trust', {writeProperty: 'degree'}) YIELD nodePropertiesWritten"
    with application(cluster, session) as people:
        [[projected]] = run(session, projection)
        [[written]] = run(session, write)
    degrees = values_of(session, "degree")
    assert people <= degrees.keys()
    assert len(degrees) == projected == written
    assert degrees == {person: person % 2 if person in RESIDENTS else 0 for person in degrees}


def test_an_import_merges_into_the_nodes_that_are_being_updated(cluster, session, tmp_path):
    names = {person: f"Person {person}" for person in RESIDENTS}
    lines = ["id,name", *(f"{person},{name}" for person, name in names.items())]
    (tmp_path / "people.csv").write_text("\n".join(lines) + "\n")
    options = ["--update", "--id-type=int", "--nodes=Person=people.csv"]
    command = [*KOTOBA, "--url", cluster.urls[0], "import", *options]
    with application(cluster, session):
        done = subprocess.run(
            command, cwd=tmp_path, capture_output=True, text=True, timeout=WITHIN_S, check=False
        )
    assert done.returncode == 0, done.stdout + done.stderr
    assert values_of(session, "name") == names
