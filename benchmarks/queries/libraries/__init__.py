"""Times the kinds of statements that libraries generate, in Kotoba and in Neo4j.

The libraries themselves do not run. The statements were written for this benchmark, with the
clause structure of those that @neo4j/graphql, Graphiti, LightRAG, LangChain and cartography send,
and they share one graph. ``tests/libraries`` runs the real libraries, on small graphs.
"""
