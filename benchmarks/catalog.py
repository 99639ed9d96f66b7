"""The list of benchmarks, each with the question that it answers.

The two that measure simulated servers live with the simulator, because tests import this package
and its code must not depend on theirs.
"""

from collections.abc import Callable
from importlib import import_module
from typing import Final, NamedTuple

__all__ = ["BENCHMARKS", "SUBJECTS", "Benchmark"]


class Benchmark(NamedTuple):
    module: str
    """A module with a function ``main``, or a package with such a module ``main``."""
    question: str

    @property
    def name(self) -> str:
        return self.module.rpartition(".")[2].replace("_", "-")

    def load(self) -> Callable[..., None]:
        """Return the function whose parameters are the benchmark's options."""
        module = import_module(self.module)
        if hasattr(module, "__path__"):
            module = import_module(f"{self.module}.main")
        main: Callable[..., None] = module.main
        return main


SUBJECTS: Final = {
    "Queries": (
        Benchmark(
            "benchmarks.queries.cypher",
            "How fast are everyday statements and batches, beside Neo4j?",
        ),
        Benchmark("benchmarks.queries.ldbc", "How fast are the reads of LDBC SNB Interactive?"),
        Benchmark(
            "benchmarks.queries.libraries", "How fast are the statements that libraries generate?"
        ),
        Benchmark(
            "benchmarks.queries.built_ins", "How fast is each function and procedure, beside Neo4j?"
        ),
        Benchmark(
            "benchmarks.queries.search", "How fast are searches and algorithms, beside libraries?"
        ),
        Benchmark("benchmarks.queries.json_queries", "How fast are JSON queries on a large graph?"),
        Benchmark(
            "benchmarks.queries.beyond_memory",
            "How fast are scans and joins of a graph that exceeds memory?",
        ),
        Benchmark(
            "benchmarks.queries.plugins", "What does a plugin cost its caller and other clients?"
        ),
        Benchmark(
            "benchmarks.queries.read_privileges",
            "How much slower are a restricted user's scans and joins?",
        ),
    ),
    "Writes": (
        Benchmark(
            "benchmarks.writes.write_privileges",
            "How much more do a restricted user's updates cost?",
        ),
        Benchmark(
            "benchmarks.writes.point_operations",
            "How fast are single writes and reads, beside etcd?",
        ),
        Benchmark("benchmarks.writes.floor", "How close are the servers to the limit of Python?"),
        Benchmark("benchmarks.writes.timeline", "Where does the time of one write go?"),
        Benchmark(
            "benchmarks.writes.transactions",
            "How many small transactions commit a second, beside Neo4j?",
        ),
        Benchmark(
            "benchmarks.writes.batches", "What do UNWIND batches cost, beside another release?"
        ),
        Benchmark(
            "benchmarks.writes.frames", "What does loading tables cost, beside Ladybug and Neo4j?"
        ),
        Benchmark(
            "benchmarks.writes.large_transactions",
            "What time and memory do the largest transactions take?",
        ),
        Benchmark(
            "benchmarks.writes.jobs", "Do large updates finish beside an application's writes?"
        ),
    ),
    "Availability": (
        Benchmark(
            "benchmarks.availability.failover",
            "How long do writes pause when servers die, restart or join?",
        ),
        Benchmark(
            "benchmarks.availability.disaster_recovery",
            "How long does recovery take, and which writes are lost?",
        ),
        Benchmark(
            "benchmarks.availability.standby",
            "How far does a standby lag, and how long is a switchover?",
        ),
        Benchmark(
            "benchmarks.availability.interference",
            "How much does long work delay short statements?",
        ),
        Benchmark(
            "benchmarks.availability.hub_deletion",
            "How much does the deletion of a hub delay unrelated reads?",
        ),
        Benchmark(
            "benchmarks.availability.soak", "Do latency, memory or disk use grow over a long run?"
        ),
    ),
    "Operations": (
        Benchmark(
            "benchmarks.operations.file_import", "How fast do files load, in bulk and online?"
        ),
        Benchmark(
            "benchmarks.operations.neo4j_import",
            "How fast and how exact is a copy of a Neo4j database?",
        ),
        Benchmark(
            "benchmarks.operations.backup",
            "What do backups cost under load, and are they complete?",
        ),
        Benchmark(
            "benchmarks.operations.expiry", "How fast is expiry, and how much does it delay reads?"
        ),
        Benchmark(
            "benchmarks.operations.maintenance_cost",
            "What does each operation on a large graph cost one server?",
        ),
        Benchmark(
            "benchmarks.operations.online_maintenance",
            "Do requests succeed while a large graph is moved or restored?",
        ),
        Benchmark(
            "benchmarks.operations.opening", "What does opening a folder cost, beside Ladybug?"
        ),
        Benchmark(
            "benchmarks.operations.small_calls",
            "What does a script pay for a read or a write by key, beside Ladybug?",
        ),
        Benchmark("benchmarks.operations.disk_space", "How much disk space does each table take?"),
        Benchmark(
            "benchmarks.operations.access_cost",
            "What do single sign-on and the query log add to a read?",
        ),
        Benchmark(
            "benchmarks.operations.statement_statistics",
            "What do the statement statistics add to a transaction?",
        ),
        Benchmark(
            "benchmarks.operations.safeguards",
            "What do constraints, locks and an upgrade cost at ten times the size?",
        ),
        Benchmark(
            "benchmarks.operations.many_users",
            "What do an alias's switch and a restore cost with 1,000 users?",
        ),
    ),
    "Scalability": (
        Benchmark(
            "benchmarks.scalability.graph_size",
            "How do CPU and memory grow with nodes and partitions?",
        ),
        Benchmark(
            "tests.simulation.measurements.scale_out",
            "How does throughput grow with simulated servers?",
        ),
        Benchmark(
            "tests.simulation.measurements.message_cost",
            "How do idle work and messages grow with the servers?",
        ),
        Benchmark(
            "benchmarks.scalability.overload",
            "Do more real servers stay efficient when CPU is short?",
        ),
        Benchmark(
            "benchmarks.scalability.sharding",
            "What does a sharded graph cost, beside one large server?",
        ),
        Benchmark("benchmarks.scalability.databases", "What do hundreds of databases cost?"),
    ),
}
BENCHMARKS: Final = {
    benchmark.name: benchmark for group in SUBJECTS.values() for benchmark in group
}
