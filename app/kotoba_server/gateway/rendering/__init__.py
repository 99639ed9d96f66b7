"""Response rendering: turns database results into JSON, NDJSON and Arrow."""
