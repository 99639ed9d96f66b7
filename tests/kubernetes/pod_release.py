"""The release ``graph`` in real pods, as its operator sees it, and the pod that writes to it."""

import json
import re
import shlex
import subprocess
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

from tests.documents import typed_in
from tests.kubernetes import writers
from tests.kubernetes.named_cluster import WITHIN_S
from tests.waiting import eventually

__all__ = ["PodRelease", "poll"]


def poll(condition, what):
    """Wait for a condition that is costly to check."""
    return eventually(lambda: condition() or time.sleep(1), WITHIN_S, what)


class PodRelease:
    def __init__(self, shell):
        self.shell, self.do, self.folder = shell, shell.do, shell.folder

    def follow(self, document, section):
        commands = typed_in(document, under=section)
        assert commands
        for command in commands:
            self.do(command)

    def get(self, name):
        return json.loads(self.do(f"kubectl get {name} --output json"))

    def create(self, kind, name, **spec):
        document = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        self.do(f"kubectl create --filename - <<< {shlex.quote(json.dumps(document))}")

    def column(self, statement, pod="graph-0", database="neo4j"):
        """Return the column ``value`` of a statement's result."""
        command = f"kotoba --database {database} cypher --format ndjson {shlex.quote(statement)}"
        rows = self.do(f"kubectl exec {pod} -- {command}").splitlines()
        return [json.loads(row)["value"] for row in rows]

    def logs(self):
        return self.do("kubectl logs --selector app.kubernetes.io/name=kotoba --prefix --tail -1")

    def start_writers(self, image):
        self.do("kubectl create secret generic client --from-file=password --from-file=ca.crt")
        server = self.get("pod/graph-0")["spec"]
        program = Path(writers.__file__).read_text()
        container = {
            "name": "writers",
            "image": image,
            "command": ["python", "-c", program, "graph", "/client/password"],
            "env": [{"name": "SSL_CERT_FILE", "value": "/client/ca.crt"}],
            "volumeMounts": [{"name": "client", "mountPath": "/client"}],
            "securityContext": server["containers"][0]["securityContext"],
        }
        self.create(
            "Pod",
            "writers",
            containers=[container],
            volumes=[{"name": "client", "secret": {"secretName": "client"}}],
            securityContext=server["securityContext"],
            terminationGracePeriodSeconds=1,
        )
        self.do(f"kubectl wait pod/writers --for condition=Ready --timeout {WITHIN_S}s")

    def writes(self):
        return [json.loads(line) for line in self.do("kubectl logs writers").splitlines()]

    def check_writes(self):
        """Wait until every client writes again. Each acknowledged write must be stored once."""
        start = len(self.writes())

        def served():
            return {write["client"] for write in self.writes()[start:] if "error" not in write}

        poll(lambda: served() == writers.CLIENTS.keys(), "a write of every client")
        acknowledged = [write["key"] for write in self.writes() if "error" not in write]
        stored = Counter(self.column("MATCH (w:Write) RETURN w.key AS value"))
        assert [key for key in acknowledged if stored[key] != 1] == []

    @contextmanager
    def without_failed_writes(self):
        start = len(self.writes())
        yield
        self.check_writes()
        assert [write for write in self.writes()[start:] if "error" in write] == []

    @contextmanager
    def quota(self, limits):
        self.do(f"kubectl create quota test --hard {limits}")
        try:
            poll(lambda: self.get("quota/test")["status"].get("used"), "an enforced quota")
            yield
        finally:
            self.do("kubectl delete quota test")

    @contextmanager
    def port_forward(self, port):
        """Yield a local port that leads to the Service's ``port``."""
        command = ["kubectl", "port-forward", "service/graph", f":{port}"]
        with subprocess.Popen(
            command, env=self.shell.environment, stdout=subprocess.PIPE, text=True
        ) as tunnel:
            try:
                yield int(re.search(r":(\d+) ->", tunnel.stdout.readline())[1])
            finally:
                tunnel.kill()
