"""A real Neo4j server for tests of the full tier."""

from contextlib import contextmanager

from benchmarks.neo4j_server import LTS, QUICK_START, Neo4jMissing, neo4j_server
from tests.prerequisites import missing

__all__ = ["real_neo4j"]


@contextmanager
def real_neo4j(home, version=LTS, settings=None):
    try:
        with neo4j_server(home, version, settings=settings, jvm_options=QUICK_START) as server:
            yield server
    except Neo4jMissing as error:
        missing("maven", str(error))
