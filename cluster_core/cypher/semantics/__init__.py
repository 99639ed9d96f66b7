"""The semantics of Cypher values: operators, comparison, conversion, types and sizes."""
