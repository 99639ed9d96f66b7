"""Statement execution: auto-commit and explicit transactions, batches, commit and retry."""
