"""Buffered writes of a transaction: read-your-writes, early constraint checks, CID assignment."""
