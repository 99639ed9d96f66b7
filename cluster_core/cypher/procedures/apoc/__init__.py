"""The procedures of Neo4j's APOC library that programs commonly call."""
