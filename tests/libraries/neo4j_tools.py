"""Downloads Neo4j's tools, and opens Neo4j Browser in Chromium.

Browser would contact its maker and its default Bolt address. Chromium therefore resolves only the
addresses of the servers of the test, and the page's policy allows no others.
"""

import base64
import hashlib
import os
import ssl
import subprocess
import threading
import zipfile
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from kotoba_server.daemon.dev_cluster import HOST
from tests.dashboard.visit import BROWSER, OPTIONS, PATIENCE_MS, expect
from tests.prerequisites import require

POM = Path(__file__).parent / "tools/pom.xml"
CLASS_PATH_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath"
JVM_OPTIONS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


def run(*command, **options):
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=600, **options
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def download_jars(folder, pom=POM):
    require("maven", "mvn", "java")
    listing = folder / "classpath"
    maven = ("mvn", "--quiet", "--batch-mode", f"-Dmdep.outputFile={listing}", CLASS_PATH_GOAL)
    run(*maven, cwd=pom.parent, env=os.environ | {"JDK_JAVA_OPTIONS": " ".join(JVM_OPTIONS)})
    return listing.read_text().split(os.pathsep)


def url_of(cluster):
    return f"neo4j{'+s' if cluster.tls else ''}://{cluster.nodes['node1'].bolt_address}"


class ConfinedFiles(SimpleHTTPRequestHandler):
    """Serves a page that may connect only to its own server and to ``server.allowed``."""

    def end_headers(self):
        schemes = ("ws", "wss", "http", "https")
        allowed = " ".join(f"{scheme}://{at}" for at in self.server.allowed for scheme in schemes)
        policy = f"default-src 'self' 'unsafe-inline' 'unsafe-eval' data: blob: {allowed}"
        self.send_header("Content-Security-Policy", policy)
        super().end_headers()

    def log_message(self, *_):
        pass


@contextmanager
def served(folder, cluster, allowed):
    """Yield the page's URL. Browser offers encrypted Bolt only on a page that came over HTTPS."""
    with ThreadingHTTPServer((HOST, 0), partial(ConfinedFiles, directory=folder)) as server:
        server.allowed = allowed
        if cluster.tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(
                *(cluster.folder / f"certs/node1.{it}" for it in ("crt", "key"))
            )
            server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http{'s' if cluster.tls else ''}://{HOST}:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


def public_key_hash(certificate):
    key = x509.load_pem_x509_certificate(certificate.read_bytes()).public_key()
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    return base64.b64encode(digest.digest()).decode()


def chromium_options(cluster, page_url, allowed):
    own = [page_url.partition("://")[2], *allowed]
    rules = ", ".join([*(f"MAP {address} {address}" for address in own), "MAP * ~NOTFOUND"])
    trusted = ",".join(map(public_key_hash, cluster.folder.glob("certs/node*.crt")))
    return [
        *(*OPTIONS, "--no-proxy-server", f"--host-resolver-rules={rules}"),
        f"--ignore-certificate-errors-spki-list={trusted}",
    ]


@contextmanager
def neo4j_browser(jars, cluster, tmp_path, other_addresses=()):
    """Yield the page. It must raise no error. Its last state is saved as ``last.png``."""
    require("chromium")
    from playwright import sync_api

    sync_api.expect.set_options(timeout=PATIENCE_MS)
    with zipfile.ZipFile(next(jar for jar in jars if "neo4j-browser" in jar)) as archive:
        archive.extractall(tmp_path / "site")
    errors = []
    allowed = [*(node.bolt_address for node in cluster.nodes.values()), *other_addresses]
    with (
        served(tmp_path / "site", cluster, allowed) as url,
        sync_api.sync_playwright() as playwright,
    ):
        options = chromium_options(cluster, url, allowed)
        with playwright.chromium.launch(executable_path=BROWSER, args=options) as chromium:
            page = chromium.new_page(viewport={"width": 1440, "height": 1200})
            page.set_default_timeout(PATIENCE_MS)
            page.on("pageerror", lambda error: errors.append(error.stack))
            address = f"{url}/browser/?dbms={url_of(cluster).replace('+', '%2B')}"
            page.goto(address, timeout=3 * PATIENCE_MS)  # its scripts load slowly on a busy machine
            try:
                yield page
            finally:
                page.screenshot(path=tmp_path / "last.png")
    assert errors == []


def submit(page, command):
    """Run a command, and return its frame."""
    page.get_by_test_id("activeEditor").get_by_role("code").click()
    page.keyboard.insert_text(command)
    page.get_by_test_id("editor-Run").click()
    frame = page.get_by_test_id("frame").first
    expect(frame.get_by_test_id("frameCommand")).to_contain_text(command)
    return frame
