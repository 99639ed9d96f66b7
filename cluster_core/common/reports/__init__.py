"""What a server reports of itself: status, metrics, traces and running statements."""
