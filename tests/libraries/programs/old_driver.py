"""The Python drivers 4.0 to 4.3: routing, transactions, values and errors in their own Bolt."""

from datetime import datetime

import neo4j
import pytz
from kitchen import PASSWORD, URL, USER, connect
from neo4j.exceptions import ClientError, CypherSyntaxError
from neo4j.spatial import WGS84Point
from neo4j.time import Date, DateTime, Duration

VERSION = tuple(map(int, neo4j.__version__.split(".")[:2]))
LUNCH = DateTime.from_native(pytz.timezone("Europe/Rome").localize(datetime(2026, 7, 1, 13, 30)))
VALUES = [None, 1 << 62, 0.5, "é", {"a": [True]}, Date(2026, 7, 1), Duration(days=2), LUNCH]


def add_dish(transaction, name):
    statement = "CREATE p = (:Dish {name: $name})-[:USES {grams: 40}]->(:Ingredient) RETURN p"
    result = transaction.run(statement, name=name)
    return result.single()["p"], result.consume()


def error_of(session, statement):
    try:
        session.run(statement).consume()
    except ClientError as error:
        return error
    raise AssertionError(f"{statement} succeeded")


with connect() as driver:
    for database in (None, "neo4j"):
        with driver.session(database=database) as session:
            path, summary = session.write_transaction(add_dish, "Risotto")
            assert tuple(summary.server.protocol_version) == VERSION
            assert (summary.counters.nodes_created, summary.counters.properties_set) == (2, 2)
            (uses,) = path.relationships
            assert (path.start_node["name"], uses.type, uses["grams"]) == ("Risotto", "USES", 40)
            by_id = session.run("MATCH (n) WHERE id(n) = $id RETURN n", id=uses.end_node.id)
            assert by_id.single()["n"].labels == {"Ingredient"}
            assert session.last_bookmark()
            table = driver._pool.routing_tables[database]
            assert list(map(len, (table.routers, table.readers, table.writers))) == [3, 3, 3]

    with driver.session() as session:
        transaction = session.begin_transaction()
        assert transaction.run("CREATE (:Dish)").consume().counters.contains_updates
        transaction.rollback()

    with driver.session(fetch_size=100) as session:
        count = "MATCH (d:Dish) RETURN count(d)"
        assert session.read_transaction(lambda transaction: transaction.run(count).value()) == [2]
        assert session.run("UNWIND range(0, 999) AS i RETURN i").value() == list(range(1000))
        assert session.run("RETURN $values", values=VALUES).single()[0] == VALUES
        texts = session.run("RETURN toString($t), $p.latitude", t=LUNCH, p=WGS84Point((12.5, 42.0)))
        assert texts.single().values() == ["2026-07-01T13:30:00+02:00[Europe/Rome]", 42.0]
        assert isinstance(error_of(session, "RETURN nothing"), CypherSyntaxError)
        assert error_of(session, "RETURN 1 / 0").code == "Neo.ClientError.Statement.ArithmeticError"

direct = neo4j.GraphDatabase.driver(URL.replace("neo4j:", "bolt:"), auth=(USER, PASSWORD))
with direct, direct.session(database="system") as system, direct.session(database="no") as absent:
    assert "neo4j" in system.run("SHOW DATABASES").value("name")
    assert error_of(absent, "RETURN 1").code == "Neo.ClientError.Database.DatabaseNotFound"
