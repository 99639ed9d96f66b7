"""Query log: a line of JSON for each statement and data request of an authenticated client.

::

    gateway, Bolt ──► entries, details ──► writer: queue, thread ──► log_file or stdout

The log fails closed. While lines cannot be written, no entry can be opened, and so no new work
starts. Work that has started always gets its line.
"""

from kotoba_server.query_log.entries import Entry, QueryLog
from kotoba_server.query_log.log_file import LogFile, StoreDisk
from kotoba_server.query_log.rotation import Rotation
from kotoba_server.query_log.writer import LogStream, LogWriter

__all__ = ["Entry", "LogFile", "LogStream", "LogWriter", "QueryLog", "Rotation", "StoreDisk"]
