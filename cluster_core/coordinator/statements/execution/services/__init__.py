"""What a statement's store delegates: deletion, schema commands, searches and remote reads."""
