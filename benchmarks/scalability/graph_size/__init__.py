"""Growth benchmark: write, read and idle CPU cost by graph size and partition count."""
