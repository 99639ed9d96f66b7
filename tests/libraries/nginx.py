"""Three servers behind an nginx that is configured as in the manual."""

import re
import ssl
import subprocess
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import httpx

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.documents import ROOT
from tests.prerequisites import require
from tests.waiting import eventually

PASSWORD = "correct horse"
_STREAM_MODULE = Path("/usr/lib/nginx/modules/ngx_stream_module.so")
"""Where Debian has it. Other builds include it."""
_CONFIGURATION = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    {temporary_paths}
    log_format routes '$uri $upstream_addr';
    access_log access.log routes;
    {http}
}}
{stream}
"""


class Proxy(NamedTuple):
    address: str
    bolt_address: str
    tls: ssl.SSLContext

    @property
    def url(self):
        return f"https://{self.address}"

    def client(self):
        return httpx.Client(
            base_url=self.url,
            verify=self.tls,
            auth=("neo4j", PASSWORD),
            trust_env=False,
            timeout=300,
        )


@contextmanager
def upstream_cluster(folder):
    require("nginx")
    with LocalCluster(
        folder=folder,
        options={"partition_count": 2, "trusted_proxies": HOST},
        variables={
            "KOTOBA_AUTH": f"neo4j/{PASSWORD}",
            "KOTOBA_BOLT_ROUTING": "dialled",
            "KOTOBA_FORWARD": "true",
        },
        bolt_port=free_run(3),
    ) as cluster:
        cluster.wait_ready(120)
        yield cluster


@contextmanager
def nginx(cluster, folder):
    make_certificates(folder / "certs", [NodeSpec("proxy", (HOST,))])
    port, tls = free_run(2), ssl.create_default_context(cafile=folder / "certs/ca.crt")
    proxy = Proxy(f"{HOST}:{port}", f"{HOST}:{port + 1}", tls)
    (folder / "nginx.conf").write_text(_configuration(cluster, proxy))
    command = ["nginx", "-p", folder, "-c", "nginx.conf", "-e", "stderr"]
    if _STREAM_MODULE.exists():
        command += "-g", f"load_module {_STREAM_MODULE};"
    with subprocess.Popen(command) as process:
        try:
            eventually((folder / "nginx.pid").exists, 60, "nginx listens")
            yield proxy
        finally:
            process.kill()


def _configuration(cluster, proxy):
    """Return the manual's configuration, with every address replaced by one on loopback."""
    manual = (ROOT / "docs/operate/deployment.md").read_text()
    http, stream = re.findall(r"(?s)```nginx\n(.*?)```", manual)
    modules = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
    paths = " ".join(f"{module}_temp_path {module};" for module in modules)
    text = _CONFIGURATION.format(temporary_paths=paths, http=http, stream=stream)
    addresses = {"443": proxy.address, "7687": proxy.bolt_address}
    for number, node in enumerate(cluster.nodes.values(), 1):
        addresses[f"10.0.0.{number}:8080"] = node.address
        addresses[f"10.0.0.{number}:7687"] = node.bolt_address
    return re.sub(r"(?<=listen |server )[\d.:]+", lambda found: addresses[found[0]], text)
