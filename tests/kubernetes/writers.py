"""A program for a pod: writes in managed transactions, and prints each outcome as a line of JSON.

A busy driver notices a stopping server while its pod still exists. A quiet one does not.
"""

import itertools
import json
import logging
import os
import sys
import threading
import time
from pathlib import Path

import neo4j

CLIENTS = {"busy": ("neo4j+s", 0.5), "quiet": ("neo4j+s", 7), "direct": ("bolt+s", 2)}
"""The scheme of each driver, and its pause in seconds."""


def write(client, host, password):
    scheme, pause_s = CLIENTS[client]
    with neo4j.GraphDatabase.driver(f"{scheme}://{host}", auth=("neo4j", password)) as driver:
        for number in itertools.count():
            outcome = {"client": client, "key": f"{client}-{number}"}
            try:
                result = driver.execute_query("CREATE (:Write {key: $key})", key=outcome["key"])
                outcome["address"] = result.summary.server.address.host
            except Exception as error:
                outcome["error"] = repr(error)
            os.write(sys.stdout.fileno(), f"{json.dumps(outcome)}\n".encode())
            time.sleep(pause_s)


if __name__ == "__main__":
    logging.disable()  # the pod's log has standard error too
    for name in CLIENTS:
        arguments = name, sys.argv[1], Path(sys.argv[2]).read_text()
        threading.Thread(target=write, args=arguments).start()
