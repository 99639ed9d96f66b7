"""Translation of Java's regular expressions, which Cypher's ``=~`` takes, to those of RE2."""
