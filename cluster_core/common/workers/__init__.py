"""Worker processes: they run tasks that may have to be killed, within the memory budget."""
