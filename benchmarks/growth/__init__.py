"""What a write, a read and an idle second cost as a graph grows, and with more partitions."""
