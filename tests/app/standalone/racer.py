"""One opener of ``test_races.py``."""

import kotobadb


def open_and_write(folder, ledger, name, writes):
    """Record each acknowledged write. The only allowed error is a server killed at its start."""
    try:
        with kotobadb.open(folder) as db, ledger.open("a", buffering=1) as acknowledged:
            for key in (f"{name}-{number}" for number in range(writes)):
                db.cypher("CREATE (:Write {key: $key})", {"key": key})
                acknowledged.write(f"{key}\n")
    except kotobadb.OpenFailed as error:
        if "ended while it started (Killed)" not in str(error):
            raise
