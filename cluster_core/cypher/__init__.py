"""Cypher: from the text of a statement to its rows, and to the operations that it wants done."""
