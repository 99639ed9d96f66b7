"""Java's regular expressions: their translation to those of RE2, matching and search."""
