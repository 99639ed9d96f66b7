"""Cypher shell of ``kotoba cypher``: runs statements from arguments, a file or a prompt."""
