"""Work on the one event loop: deadlines, cancellation, priorities and supervision."""
