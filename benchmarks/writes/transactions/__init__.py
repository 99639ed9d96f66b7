"""Benchmark of small Cypher transactions from concurrent clients of Neo4j's driver."""
