"""Neo4j's Spark connector: writes DataFrames in parallel, and reads them whole and in partitions.

The arguments are the folder of a JDK and the connector's class path. Spark runs on loopback.
"""

import os
import sys
from datetime import date, timedelta

from kitchen import PASSWORD, URL, USER, query
from pyspark.sql import DataFrame, SparkSession

LOTS, MILLS, TASKS = 600, 7, 4
HARVEST = date(2024, 9, 1)
SENT = {
    "relationship": "SENT_TO",
    "relationship.source.labels": ":Grain:Rice",
    "relationship.target.labels": ":Mill",
}

os.environ.update(JAVA_HOME=sys.argv[1], SPARK_LOCAL_IP="127.0.0.1", SPARK_LOCAL_DIRS=os.getcwd())
spark = (
    SparkSession.builder.master(f"local[{TASKS}]")
    # Not extraClassPath, with which the Netty in the connector would hide the newer one of Spark.
    .config("spark.jars", sys.argv[2].replace(os.pathsep, ","))
    .config("spark.driver.extraJavaOptions", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
    .config("spark.ui.enabled", "false")
    .config("spark.sql.shuffle.partitions", TASKS)
    .config("neo4j.url", URL)
    .config("neo4j.authentication.basic.username", USER)
    .config("neo4j.authentication.basic.password", PASSWORD)
    .getOrCreate()
)


def numbered(count: int, *columns: str) -> DataFrame:
    return spark.range(count, numPartitions=TASKS).selectExpr(*columns)


def write(frame: DataFrame, mode: str, options: dict[str, str]) -> None:
    writer = frame.write.format("org.neo4j.spark.DataSource").mode(mode)
    writer.option("batch.size", 50).options(**options).save()


def read(options: dict[str, str], partitions: int = 1) -> DataFrame:
    reader = spark.read.format("org.neo4j.spark.DataSource").option("partitions", partitions)
    return reader.options(**options).load()


def rows(frame: DataFrame, *columns: str) -> list[tuple[object, ...]]:
    return sorted(map(tuple, frame.select(*(f"`{name}`" for name in columns)).collect()))


def write_nodes() -> None:
    lots = numbered(LOTS, "id", "id / 4 AS tons", f"date_add('{HARVEST}', int(id)) AS cut")
    keyed = {"labels": ":Rice:Grain", "node.keys": "id"}
    write(lots.limit(100), "overwrite", keyed | {"schema.optimization.type": "NODE_CONSTRAINTS"})
    write(lots, "overwrite", keyed)
    write(numbered(MILLS, "id"), "append", {"labels": ":Mill"})
    assert query("SHOW CONSTRAINTS YIELD labelsOrTypes, properties") == [(["Rice"], ["id"])]
    assert query("MATCH (n:Grain:Rice) RETURN count(n), sum(n.id)") == [(LOTS, sum(range(LOTS)))]


def write_relationships() -> None:
    """All tasks link the same few mills at once."""
    options = SENT | {
        "relationship.source.labels": ":Rice:Grain",
        "relationship.save.strategy": "keys",
        "relationship.source.node.keys": "lot:id",
        "relationship.target.node.keys": "mill:id",
        "relationship.properties": "sacks",
    }
    sent = numbered(LOTS, "id AS lot", f"id % {MILLS} AS mill", "id * 2 AS sacks")
    write(sent, "append", options)
    write(sent, "overwrite", options)
    stored = query("MATCH (a)-[r:SENT_TO]->(b) RETURN a.id, b.id, r.sacks ORDER BY a.id")
    assert stored == [(lot, lot % MILLS, lot * 2) for lot in range(LOTS)]


def write_with_a_statement() -> None:
    """Each list mixes a float and an integer, which Cypher stores as floats."""
    statement = "MATCH (n:Rice {id: event.id}) SET n.moisture = [0.5, event.id]"
    write(numbered(LOTS, "id"), "overwrite", {"query": statement})


def read_everything(partitions: int) -> None:
    """Each partition is a statement with SKIP and LIMIT, which any server may answer."""
    lots = read({"labels": ":Grain:Rice"}, partitions)
    sent = read(SENT, partitions)
    statement = read({"query": "MATCH (n:Rice) RETURN n.id AS id, n.moisture AS wet"}, partitions)
    assert min(frame.rdd.getNumPartitions() for frame in (lots, sent, statement)) >= partitions
    assert rows(lots, "id", "tons", "cut", "moisture") == [
        (lot, lot / 4, HARVEST + timedelta(lot), [0.5, lot]) for lot in range(LOTS)
    ]
    assert rows(sent, "source.id", "target.id", "rel.sacks") == [
        (lot, lot % MILLS, lot * 2) for lot in range(LOTS)
    ]
    assert rows(statement, "id", "wet") == [(lot, [0.5, lot]) for lot in range(LOTS)]
    assert rows(lots.where("tons >= 100"), "id") == [(lot,) for lot in range(400, LOTS)]
    assert lots.count() == sent.count() == LOTS
    assert lots.groupBy().sum("id").first()[0] == sum(range(LOTS))


def read_rare_properties() -> None:
    """With labels out of order the connector samples, and one sample cannot have both."""
    query("MATCH (:Rice {id: 1})-[r]->() SET r.late = true")
    query("MATCH (:Rice {id: 2})-[r]->() SET r.torn = 3")
    rare, options = {"rel.late", "rel.torn"}, SENT | {"schema.flatten.limit": "1"}
    assert rare - set(read(options | {"relationship.source.labels": ":Rice:Grain"}).columns)
    sent = read(options).where("`source.id` IN (1, 2)")
    assert rows(sent, "source.id", *sorted(rare)) == [(1, True, None), (2, None, 3)]


write_nodes()
write_relationships()
write_with_a_statement()
read_everything(partitions=1)
read_everything(partitions=5)
read_rare_properties()
spark.stop()
