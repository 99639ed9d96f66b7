"""Import planning: decides which files are read, and what their columns mean. Needs no cluster."""
