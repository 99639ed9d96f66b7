"""A stand-in for the nodes of a cluster: runs the pods of a namespace as local processes.

The real controllers decide which pods exist. Each gets its command, variables and files from its
specification, a network namespace, and another address than its predecessor. Its probes set its
status. There is no image, so mount paths are replaced with local folders, and the user stays root.
"""

import itertools
import os
import re
import shlex
import signal
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import httpx

from kotoba_server.daemon.dev_cluster import node_environment
from tests.composed import DOCKERFILE
from tests.kubernetes.control_plane import Namespace
from tests.process.namespaces import Network

__all__ = ["Kubelet", "Pod", "running_pods"]

POLL_S: Final = 0.25
PROBES: Final = ("startupProbe", "livenessProbe", "readinessProbe")
PRE_STOP_S_MAX: Final = 0.5
"""Shortens a pod's wait for its removal from the Services, which is immediate here."""
HOSTS_BYTES: Final = 4096
ENTRYPOINT: Final = re.findall(r'^ENTRYPOINT \["(.+)"\]', DOCKERFILE, re.MULTILINE)
UNITS: Final = {"Mi": 1 << 20, "Gi": 1 << 30}

_ENTER: Final = (
    'mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf '
    '&& exec "$@"'
)
"""Makes the kubelet's hosts file the only source of names, in the private mounts of a pod."""

_KUBECTL: Final = """kubectl() {{
  if [ "$1" = exec ]; then sh {folder}/"$2".exec "${{@:4}}"; else command kubectl "$@"; fi
}}
"""
"""Serves ``kubectl exec POD -- COMMAND``, which the API server would pass to a node."""


def _expanded(text: str, variables: dict[str, str]) -> str:
    """Replace ``$(NAME)`` and ``$$`` as Kubernetes does."""
    return re.sub(
        r"\$\$|\$\((\w+)\)",
        lambda found: variables.get(found[1], found[0]) if found[1] else "$",
        text,
    )


def _await_handler(process: subprocess.Popen[bytes], timeout_s: float) -> None:
    """Wait until the process catches SIGTERM, or has ended.

    A pod can be deleted as it starts. The signal would then kill a local process, but never the
    first process of a container, which also has the whole ``preStop`` delay to install its handler.
    """
    deadline = time.monotonic() + timeout_s
    while process.poll() is None:
        caught = Path(f"/proc/{process.pid}/status").read_text().split("SigCgt:")[1].split()[0]
        if int(caught, 16) & (1 << (signal.SIGTERM - 1)):
            return
        assert time.monotonic() < deadline, "the process has no handler for SIGTERM"
        time.sleep(POLL_S)


class Pod:
    """The process of a pod with one container."""

    def __init__(self, kubelet: Kubelet, document: dict[str, Any], slot: int) -> None:
        self.metadata, self.spec = document["metadata"], document["spec"]
        self.name, self.slot = self.metadata["name"], slot
        self.address = kubelet.network.host(slot)
        self.is_ready = False
        self.is_deleted = threading.Event()
        (self.container,) = self.spec["containers"]
        self._kubelet = kubelet
        self._namespace = kubelet.namespace
        self._folder = kubelet.folder / self.metadata["uid"]
        self._url = f"{self._namespace.path}/pods/{self.name}"
        self._volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        self._files: dict[str, dict[str, bytes]] = {}

    def run(self) -> None:
        """Run the pod until it has ended and is deleted."""
        api = self._namespace.plane.api
        own = {"name": self.name, "uid": self.metadata["uid"]}
        binding = {"metadata": own, "target": {"name": "node"}}
        if not api.post(f"{self._url}/binding", json=binding).is_success:
            return  # it was deleted meanwhile
        with self._start() as process:
            try:
                self._report("Running")
                self._watch(process)
                if process.poll() is None:
                    self._terminate(process)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        self._report("Failed" if process.returncode else "Succeeded")
        self.is_deleted.wait()
        now = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}}
        api.request("DELETE", self._url, json=now)

    def _start(self) -> subprocess.Popen[bytes]:
        self._folder.mkdir()
        self._update_secrets()
        variables = self._variables()
        command = [_expanded(word, variables) for word in self.container.get("command", ENTRYPOINT)]
        for mount in self.container["volumeMounts"]:
            inside, local = rf"^{mount['mountPath']}\b", str(self._path_of(mount["name"]))
            variables = {name: re.sub(inside, local, text) for name, text in variables.items()}
        variables["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        variables["PYTHONPATH"] = node_environment()["PYTHONPATH"]
        enter = [
            *("env", "-i", *(f"{name}={text}" for name, text in variables.items())),
            *("ip", "netns", "exec", self._kubelet.network.namespaces[self.slot - 1]),
            *("sh", "-c", _ENTER, str(self._kubelet.folder)),
        ]
        (self._kubelet.folder / f"{self.name}.exec").write_text(f'exec {shlex.join(enter)} "$@"')
        with (self._kubelet.folder / f"{self.name}.log").open("a") as log:
            return subprocess.Popen(
                [*enter, *command], cwd=self._folder, stdout=log, stderr=log, start_new_session=True
            )

    def _watch(self, process: subprocess.Popen[bytes]) -> None:
        while not self.is_deleted.wait(POLL_S * 2) and process.poll() is None:
            self._update_secrets()
            probes = PROBES[-1:] if self.is_ready else PROBES
            is_ready = all(self._passes(probe) for probe in probes if probe in self.container)
            if is_ready != self.is_ready:
                self.is_ready = is_ready
                self._report("Running")
        self.is_ready = False
        assert self.spec["restartPolicy"] == "Never" or process.poll() is None, f"{self.name} ended"

    def _terminate(self, process: subprocess.Popen[bytes]) -> None:
        self._report("Running")
        if hook := self.container.get("lifecycle", {}).get("preStop"):
            self._kubelet.is_stopping.wait(min(hook["sleep"]["seconds"], PRE_STOP_S_MAX))
        if not self._kubelet.is_stopping.is_set():
            grace_s = self.spec["terminationGracePeriodSeconds"]
            _await_handler(process, grace_s)
            process.terminate()
            assert process.wait(grace_s) == 0

    def _passes(self, probe: str) -> bool:
        request = self.container[probe]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        url = f"{request['scheme']}://{self.address}:{ports[request['port']]}{request['path']}"
        with suppress(httpx.TransportError):
            timeout_s = self.container[probe]["timeoutSeconds"]
            return self._kubelet.prober.get(url, timeout=timeout_s).is_success
        return False

    def _report(self, phase: str) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}
        status = {"phase": phase, "podIP": self.address, "conditions": [ready]}
        self._namespace.plane.api.patch(
            f"{self._url}/status",
            json={"status": status},
            headers={"Content-Type": "application/merge-patch+json"},
        ).raise_for_status()

    def _variables(self) -> dict[str, str]:
        variables = dict(re.findall(r"\b(KOTOBA_\w+)=(\S+)", DOCKERFILE))
        for source in self.container.get("envFrom", ()):
            secret = self._namespace.secret(source["secretRef"]["name"])
            variables |= {name: value.decode() for name, value in secret.items()}
        for entry in self.container["env"]:
            if "valueFrom" not in entry:
                variables[entry["name"]] = _expanded(entry["value"], variables)
            elif (value := self._value_from(entry["valueFrom"])) is not None:
                variables[entry["name"]] = value
        return variables

    def _value_from(self, source: dict[str, Any]) -> str | None:
        match source:
            case {"fieldRef": {"fieldPath": "metadata.name"}}:
                return self.name
            case {"fieldRef": {"fieldPath": path}} if path.startswith("metadata.labels['"):
                return self.metadata["labels"].get(path.split("'")[1], "")
            case {"resourceFieldRef": {"resource": "limits.memory"}}:
                limit = self.container["resources"]["limits"]["memory"]
                return str(int(limit[:-2]) * UNITS[limit[-2:]])
            case {"secretKeyRef": {"name": name, "key": key}}:
                return self._namespace.secret(name)[key].decode()
            case {"configMapKeyRef": {"name": name, "key": key} as reference}:
                found = self._namespace.find(f"configmaps/{name}")
                return None if found is None and reference.get("optional") else found["data"][key]
        raise AssertionError(f"unknown source: {source}")

    def _path_of(self, volume: str) -> Path:
        if claim := self._volumes[volume].get("persistentVolumeClaim"):
            uids = self._namespace.uids("persistentvolumeclaims")
            path = self._kubelet.folder / uids[claim["claimName"]]
            (path / "lost+found").mkdir(parents=True, exist_ok=True)
            return path
        return self._folder / volume

    def _update_secrets(self) -> None:
        """Replace the files of each changed Secret at once, through a symbolic link."""
        for name, volume in self._volumes.items():
            if "secret" not in volume:
                continue
            data = self._namespace.secret(volume["secret"]["secretName"])
            files = {item["path"]: data[item["key"]] for item in volume["secret"]["items"] if data}
            if files != self._files.get(name):
                self._files[name] = files
                version = self._folder / f"{name}-{time.monotonic_ns()}"
                version.mkdir()
                for path, content in files.items():
                    (version / path).write_bytes(content)
                (self._folder / "link").symlink_to(version)
                (self._folder / "link").replace(self._path_of(name))


class Kubelet:
    """Starts and ends pods as the API server lists them, and gives them their DNS names."""

    def __init__(self, namespace: Namespace, network: Network) -> None:
        self.namespace = namespace
        self.network = network
        self.folder = namespace.folder / "node"
        self.pods: dict[str, Pod] = {}
        """The running pods, by uid."""
        self.names: dict[str, str] = {}
        """The address of each pod that a headless Service publishes."""
        self.most_terminating = 0
        """The highest number of servers that were being stopped at a time."""
        self.is_stopping = threading.Event()
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # as in Kubernetes
        unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
        self.prober = httpx.Client(
            verify=unverified, headers={"Connection": "close"}, trust_env=False
        )
        self._slots = itertools.cycle(range(1, len(network.namespaces) + 1))
        self._runs: dict[str, Future[None]] = {}
        self.folder.mkdir()
        (self.folder / "nsswitch.conf").write_text("hosts: files\n")
        (self.folder / "hosts").touch()
        namespace.functions += _KUBECTL.format(folder=shlex.quote(str(self.folder)))

    def endpoints(self, service: dict[str, Any]) -> list[Pod]:
        selector = service["spec"]["selector"]
        has_all = service["spec"].get("publishNotReadyAddresses")
        return [
            pod
            for pod in list(self.pods.values())
            if selector.items() <= pod.metadata["labels"].items() and (pod.is_ready or has_all)
        ]

    def run(self) -> None:
        with self.prober, ThreadPoolExecutor(len(self.network.namespaces)) as pool:
            try:
                while not self.is_stopping.wait(POLL_S):
                    self._synchronize(pool)
            finally:
                self.is_stopping.set()
                for pod in self.pods.values():
                    pod.is_deleted.set()

    def _synchronize(self, pool: ThreadPoolExecutor) -> None:
        for uid in [uid for uid, run in self._runs.items() if run.done()]:
            self._runs.pop(uid).result()
            del self.pods[uid]
        listed = {pod["metadata"]["uid"]: pod for pod in self.namespace.find("pods")["items"]}
        for uid, pod in self.pods.items():
            if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                pod.is_deleted.set()
        for uid, document in listed.items():
            if uid not in self.pods and self._can_start(document):
                taken = {pod.slot for pod in self.pods.values()}
                slot = next(slot for slot in self._slots if slot not in taken)
                self.pods[uid] = Pod(self, document, slot)
                self._runs[uid] = pool.submit(self.pods[uid].run)
        servers = [pod for pod in self.pods.values() if "subdomain" in pod.spec]
        terminating = sum(pod.is_deleted.is_set() for pod in servers)
        self.most_terminating = max(self.most_terminating, terminating)
        self._publish_names()

    def _can_start(self, document: dict[str, Any]) -> bool:
        if "nodeName" in document["spec"] or "deletionTimestamp" in document["metadata"]:
            return False
        claims = [
            self.namespace.find(f"persistentvolumeclaims/{claim['claimName']}")
            for volume in document["spec"]["volumes"]
            if (claim := volume.get("persistentVolumeClaim"))
        ]
        return all(claim and "deletionTimestamp" not in claim["metadata"] for claim in claims)

    def _publish_names(self) -> None:
        names = {
            f"{pod.spec['hostname']}.{pod.spec['subdomain']}.{self.namespace.name}.svc": pod.address
            for service in self.namespace.find("services")["items"]
            for pod in self.endpoints(service)
            if pod.spec.get("subdomain") == service["metadata"]["name"]
        }
        if names != self.names:
            self.names = names
            lines = "".join(f"{address} {name}\n" for name, address in names.items())
            # In place and without truncation, because the pods have mounted this file.
            with (self.folder / "hosts").open("r+") as hosts:
                hosts.write(lines.ljust(HOSTS_BYTES, "\n"))


@contextmanager
def running_pods(namespace: Namespace, network: Network) -> Iterator[Kubelet]:
    kubelet = Kubelet(namespace, network)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(kubelet.run)
        try:
            yield kubelet
        finally:
            kubelet.is_stopping.set()
            for log in sorted(kubelet.folder.glob("*.log")):
                print(f"--- {log.name}\n{log.read_text()}")
            running.result()
