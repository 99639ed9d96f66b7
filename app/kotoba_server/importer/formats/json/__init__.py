"""JSON formats: documents, NDJSON, node-link graphs and the exports of Neo4j."""
