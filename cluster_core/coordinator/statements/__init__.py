"""Cypher statement coordinator: snapshot reads, buffered writes, optimistic commit and retries."""
