"""The catalog, replicated by the meta group: members, replica placement, API keys and indexes."""
