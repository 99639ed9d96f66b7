"""How the commands talk to a cluster: over the public API, as any other program does."""
