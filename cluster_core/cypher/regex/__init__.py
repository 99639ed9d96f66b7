"""Java's regular expressions: their translation for two engines, matching and search."""
