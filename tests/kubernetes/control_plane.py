"""A real Kubernetes control plane on loopback: etcd, the API server and some of the controllers.

It has no nodes. ``kubelet.py`` runs the pods of a namespace.
"""

import base64
import json
import os
import secrets
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import httpx

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, free_ports
from tests.kubernetes.shell import Shell
from tests.prerequisites import require
from tests.waiting import eventually

__all__ = ["WITHIN_S", "ControlPlane", "Namespace", "control_plane"]

WITHIN_S: Final = 180.0
CONTROLLERS: Final = "statefulset,job,disruption,serviceaccount,garbagecollector,pvc-protection"


class ControlPlane:
    def __init__(self, folder: Path, port: int) -> None:
        make_certificates(folder, [NodeSpec("api", (HOST,))])
        self.folder = folder
        self.url = f"https://{HOST}:{port}"
        self.token = secrets.token_hex(16)
        self.api = httpx.Client(
            base_url=self.url,
            headers={"Authorization": f"Bearer {self.token}"},
            verify=ssl.create_default_context(cafile=folder / "ca.crt"),
            timeout=WITHIN_S,
            trust_env=False,
        )

    def is_ready(self) -> bool:
        with suppress(httpx.TransportError):
            return self.api.get("/readyz").is_success
        return False

    def create(self, path: str, name: str, **fields: Any) -> None:
        fields["metadata"] = {"name": name, **fields.get("metadata", {})}
        response = self.api.post(path, json=fields)
        assert response.is_success, response.text

    def kubeconfig(self, namespace: str) -> Path:
        cluster = {"server": self.url, "certificate-authority": str(self.folder / "ca.crt")}
        context = {"cluster": "test", "user": "test", "namespace": namespace}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": context}],
            "current-context": "test",
        }
        path = self.folder / f"{namespace}.kubeconfig"
        path.touch(0o600)
        path.write_text(json.dumps(config))
        return path


class Namespace(Shell):
    """A namespace that enforces the restricted Pod Security profile, and a shell to work in it."""

    def __init__(self, plane: ControlPlane, name: str, folder: Path) -> None:
        super().__init__(folder, plane.kubeconfig(name), WITHIN_S)
        self.plane = plane
        self.name = name
        self.path = f"/api/v1/namespaces/{name}"
        labels = {
            f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")
        }
        plane.create("/api/v1/namespaces", name, metadata={"labels": labels})
        eventually(lambda: self.find("serviceaccounts/default"), WITHIN_S, "a service account")

    def find(self, what: str) -> Any:
        """Return an object or a list of the core API, or None if it does not exist."""
        response = self.plane.api.get(f"{self.path}/{what}")
        return None if response.status_code == 404 else response.raise_for_status().json()

    def secret(self, name: str) -> dict[str, bytes]:
        data = (self.find(f"secrets/{name}") or {}).get("data", {})
        return {key: base64.b64decode(value) for key, value in data.items()}

    def uids(self, kind: str) -> dict[str, str]:
        found = (item["metadata"] for item in self.find(kind)["items"])
        return {metadata["name"]: metadata["uid"] for metadata in found}


@contextmanager
def control_plane(folder: Path) -> Iterator[ControlPlane]:
    require("kubernetes", "helm", "kubectl", "kube-apiserver", "kube-controller-manager", "etcd")
    port, *etcd_ports = free_ports(3)
    etcd, etcd_peer = (f"http://{HOST}:{number}" for number in etcd_ports)
    plane = ControlPlane(folder, port)
    (folder / "tokens.csv").write_text(f"{plane.token},test,test,system:masters\n")

    with ExitStack() as stack, plane.api:

        def start(program: str, **options: object) -> subprocess.Popen[bytes]:
            flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
            log = stack.enter_context((folder / f"{program}.log").open("w"))
            environment = {"PATH": os.environ["PATH"]}
            process = subprocess.Popen(
                [program, *flags], cwd=folder, env=environment, stdout=log, stderr=log
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        start(
            "etcd",
            listen_client_urls=etcd,
            advertise_client_urls=etcd,
            listen_peer_urls=etcd_peer,
            initial_advertise_peer_urls=etcd_peer,
            initial_cluster=f"default={etcd_peer}",
        )
        server = start(
            "kube-apiserver",
            etcd_servers=etcd,
            bind_address=HOST,
            advertise_address=HOST,
            secure_port=port,
            endpoint_reconciler_type="none",  # an endpoint cannot be on loopback
            tls_cert_file="api.crt",
            tls_private_key_file="api.key",
            token_auth_file="tokens.csv",
            authorization_mode="RBAC",
            service_account_issuer=plane.url,
            service_account_key_file="api.crt",
            service_account_signing_key_file="api.key",
            service_cluster_ip_range="10.96.0.0/24",
        )
        eventually(lambda: server.poll() or plane.is_ready(), WITHIN_S, "the API server")
        assert server.poll() is None, (folder / "kube-apiserver.log").read_text()
        start(
            "kube-controller-manager",
            kubeconfig=plane.kubeconfig("default"),
            controllers=CONTROLLERS,
            leader_elect="false",
            secure_port=0,
        )
        yield plane
