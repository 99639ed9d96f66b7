"""Formats that are read as Arrow record batches: Parquet and Arrow IPC."""
