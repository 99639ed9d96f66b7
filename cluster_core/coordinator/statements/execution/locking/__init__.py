"""The locks of a Cypher transaction: what it claims and reserves, and for how long."""
