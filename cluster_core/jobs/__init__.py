"""Background jobs: backup, restore, bulk load, clones, standbys, rebalancing and recovery."""
