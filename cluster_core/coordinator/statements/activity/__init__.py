"""Running statements and transactions: admission control, listing and termination."""
