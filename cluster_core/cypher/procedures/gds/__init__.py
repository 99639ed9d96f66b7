"""The procedures and functions of Neo4j's Graph Data Science library (``docs/use/gds.md``)."""
