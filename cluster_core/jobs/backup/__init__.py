"""Online backup: full and incremental backups, their schedules, and the history pins they need."""
