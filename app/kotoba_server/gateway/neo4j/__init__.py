"""Neo4j's HTTP APIs, and the status codes and bookmarks that they share with Bolt."""
