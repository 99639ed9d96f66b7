"""What Cypher does with temporal values. Whatever cannot be done raises ValueError here."""
