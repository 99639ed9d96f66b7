"""Exports for Neo4j 5: a script for cypher-shell, and files for ``neo4j-admin database import``.

Both create the schema after the data. What Neo4j cannot hold as it is, is converted or left out,
and reported.
"""
