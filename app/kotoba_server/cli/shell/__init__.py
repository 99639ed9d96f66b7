"""``kotoba cypher``: statements from the command line, a file or a prompt, and their answers."""
