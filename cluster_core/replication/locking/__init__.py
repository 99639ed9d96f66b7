"""What undecided transactions hold in a partition: write intents, locks and advisory locks."""
