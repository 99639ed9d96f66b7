"""A server's reports of itself: status, metrics, traces and running statements."""
