"""Query log: a line of JSON for each statement and data request of an authenticated client.

::

    gateway, Bolt ──► entries ──► masking ──► log_file: queue ──► thread ──► <node id>.jsonl

The log fails closed. While lines cannot be written, no entry can be opened, and so no new work
starts. Work that has started always gets its line.
"""

from kotoba_server.query_log.entries import Entry, QueryLog, log_failure, log_statement
from kotoba_server.query_log.log_file import LogFile

__all__ = ["Entry", "LogFile", "QueryLog", "log_failure", "log_statement"]
