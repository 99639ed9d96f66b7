"""Change data capture by Neo4j's names: ``db.cdc.*`` over the store's change log."""
