"""A real Keycloak on loopback, which serves only HTTPS. Maven downloads it."""

import os
import signal
import ssl
import subprocess
from contextlib import contextmanager, suppress

import httpx

from kotoba_server.daemon.dev_cluster import HOST
from tests.libraries.neo4j_tools import JVM_OPTIONS, run
from tests.prerequisites import require
from tests.waiting import eventually

VERSION = "26.7.3"
UNPACK_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack"
START_S = 900


def unpack(folder):
    """Return the start script."""
    require("maven", "mvn", "java")
    artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:zip"
    maven = ("mvn", "--quiet", "--batch-mode", artifact, f"-DoutputDirectory={folder}", UNPACK_GOAL)
    run(*maven, cwd=folder, env=os.environ | {"JDK_JAVA_OPTIONS": " ".join(JVM_OPTIONS)})
    return folder / f"keycloak-{VERSION}/bin/kc.sh"


@contextmanager
def keycloak(folder, port, certs):
    """Yield an administrator's HTTP client. ``certs`` has a certificate named ``keycloak``."""
    url, log = f"https://{HOST}:{port}", folder / "keycloak.log"
    command = [
        *(unpack(folder), "start", "--db=dev-mem", "--cache=local"),
        *(f"--hostname={url}", f"--http-host={HOST}", f"--https-port={port}"),
        f"--https-certificate-file={certs / 'keycloak.crt'}",
        f"--https-certificate-key-file={certs / 'keycloak.key'}",
        *("--bootstrap-admin-username=admin", "--bootstrap-admin-password=admin"),
    ]
    environment = os.environ | {"JAVA_OPTS": " ".join(("-Xms256m", "-Xmx1g", *JVM_OPTIONS))}
    trusted = ssl.create_default_context(cafile=certs / "ca.crt")
    with (
        log.open("w") as output,
        httpx.Client(base_url=url, verify=trusted, trust_env=False, timeout=300) as admin,
        subprocess.Popen(
            command, env=environment, stdout=output, stderr=output, process_group=0
        ) as process,
    ):
        try:
            eventually(
                lambda: process.poll() is not None or "Listening" in log.read_text(), START_S
            )
            assert process.poll() is None, log.read_text()
            admin.auth = lambda request: authorize(admin, request)
            yield admin
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def authorize(client, request):
    """Add a new token of the administrator, because each lasts only a minute."""
    grant = {"grant_type": "password", "client_id": "admin-cli"}
    grant |= {"username": "admin", "password": "admin"}
    response = client.post("/realms/master/protocol/openid-connect/token", data=grant, auth=None)
    request.headers["authorization"] = (
        f"Bearer {response.raise_for_status().json()['access_token']}"
    )
    return request
