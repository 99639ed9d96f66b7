"""Standalone servers, as seen by the program that starts them: ``kotobadb``, ``kotoba`` or pytest.

- ``child.py``: the child process, and its requests and replies.
- ``folder.py``: the locks by which several processes share one folder's server.
- ``openers.py``: starts a server, or attaches to one.
- ``store_checks.py``, ``options.py``: refuse a folder or a setting before anything is changed.

The children are ``daemon/opened_server.py`` and ``daemon/scratch_servers.py``. Attaching must be
quick, so the first three modules import nothing of the database.
"""
