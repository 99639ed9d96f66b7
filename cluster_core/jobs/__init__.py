"""Background jobs: backup, restore and bulk load, standby clusters, rebalancing and recovery."""
