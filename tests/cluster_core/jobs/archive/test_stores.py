"""Tests of object store targets with valid and malformed settings, against a loopback stub."""

import os
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from obstore.exceptions import BaseError, UnknownConfigurationKeyError
from obstore.store import from_url

from cluster_core.errors import TargetFailed
from cluster_core.jobs.archive import stores
from cluster_core.jobs.archive.store_settings import _CLIENT_OPTIONS, malformed_setting
from cluster_core.jobs.archive.stores import Bucket
from cluster_core.jobs.backup.copier import STEP_S_MAX
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app

UPLOADS = []
"""For each upload, whether it had a checksum."""


@pytest.fixture(autouse=True)
def endpoint(monkeypatch):
    """An empty bucket that never answers below ``hanging``. The endpoint and the credentials are
    explicit, so the library asks no other host."""
    ended = threading.Event()
    UPLOADS.clear()

    class Stub(BaseHTTPRequestHandler):
        def do_GET(self):
            if "hanging" in self.path:
                ended.wait()
            body = b"<ListBucketResult></ListBucketResult>"
            with suppress(OSError):
                self.send_response(200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        def do_PUT(self):
            """``locked`` needs a checksum, ``plain`` refuses one, and ``full`` refuses all."""
            self.rfile.read(int(self.headers["Content-Length"]))
            bucket = self.path.split("/")[1]
            UPLOADS.append(has_checksum := "x-amz-checksum-sha256" in self.headers)
            message = {
                ("locked", False): "Content-MD5 OR x-amz-checksum- HTTP header is required",
                ("plain", True): "Unsupported header",
                ("full", False): "The bucket&apos;s quota is used up",
            }.get((bucket, has_checksum))
            if self.path.endswith("/retained") and not has_checksum:
                message = "The object is protected by Object Lock"
            body = f"<Error><Code>InvalidRequest</Code><Message>{message}</Message></Error>"
            self.send_response(400 if message else 200)
            self.send_header("ETag", '"1"')
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_):
            pass

    for name in list(os.environ):
        if name.startswith("AWS_") or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    with ThreadingHTTPServer(("127.0.0.1", 0), Stub) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        address = f"127.0.0.1:{server.server_port}"
        monkeypatch.setenv("AWS_ENDPOINT", f"http://{address}")
        monkeypatch.setenv("AWS_ALLOW_HTTP", "true")
        monkeypatch.setenv("AWS_REGION", "us-east-1")
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "id")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "hunter2")
        yield address
        ended.set()
        server.shutdown()


async def test_our_timeout_leaves_the_settings_of_the_environment_in_force():
    assert await Bucket("s3://bucket/graph").folders("") == []


@pytest.mark.parametrize(
    ("name", "value", "said"),
    [
        ("AWS_ENDPOINT", "{}", "must be a URL"),
        ("AWS_ENDPOINT", "http://{}/a b", "must be a URL"),
        ("AWS_ENDPOINT", "http://127.0.0.1:99999", "must be a URL"),
        ("AWS_ENDPOINT", "http://{}\n", "contains a line break"),
        ("AWS_ENDPOINT_URL_S3", "{}", "must be a URL"),
        ("AWS_ACCESS_KEY_ID", "hunter2\n", "contains a line break"),
        ("AWS_SECRET_ACCESS_KEY", "hunter2\r\n", "contains a line break"),
        ("AWS_SECRET_ACCESS_KEY", "hunter2 ", "contains a control character, or starts or ends"),
        ("AWS_SESSION_TOKEN", "hunter2\n", "contains a line break"),
        ("AWS_REGION", "us-east-1\x1b", "contains a control character"),
        ("AWS_ALLOW_HTTP", "maybe", "is not a valid boolean"),
        ("AWS_ALLOW_HTTP", "true\n", "is not a valid boolean"),
        ("AWS_TIMEOUT", "soon", "is not a valid Duration"),
    ],
)
def test_a_malformed_setting_is_named_in_one_line(name, value, said, endpoint, monkeypatch, capfd):
    monkeypatch.setenv(name, value.format(endpoint))
    assert run(client_app, "kotoba", ["backups", "s3://bucket/graph"]) == 1
    (line,) = capfd.readouterr().err.splitlines()
    assert f"{name} {said}" in line
    assert "hunter2" not in line


@pytest.mark.parametrize("option", _CLIENT_OPTIONS)
def test_the_library_knows_each_client_option_that_we_pass_on(option):
    try:
        from_url("s3://bucket", client_options={option: "?"})
    except UnknownConfigurationKeyError:
        pytest.fail(f"obstore has no option {option}")
    except BaseError:
        pass  # it knows the option, and rejects the value


def test_only_the_settings_of_the_store_in_use_are_checked():
    environment = {
        "AZURE_STORAGE_ACCOUNT_KEY": "key\n",
        "GOOGLE_SERVICE_ACCOUNT_KEY": "{\n}\n",
        "AWS_PAGER": " less\n",
    }
    assert malformed_setting("AWS_", environment) is None
    assert malformed_setting("GOOGLE_", environment) is None
    assert "AZURE_STORAGE_ACCOUNT_KEY" in malformed_setting("AZURE_", environment)


async def test_an_unexpected_panic_is_reported_as_a_target_failure(endpoint, monkeypatch):
    monkeypatch.setattr(stores, "malformed_setting", lambda *_: None)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "id\n")
    with pytest.raises(TargetFailed, match=r"panicked; check the AWS_\* variables"):
        await Bucket("s3://bucket/graph").folders("")


@pytest.mark.parametrize("by_environment", [False, True])
async def test_a_request_that_times_out_says_so(by_environment, monkeypatch):
    assert stores.REQUEST_S >= STEP_S_MAX
    monkeypatch.setattr(stores, "RETRY_S", 0)
    if by_environment:
        monkeypatch.setenv("AWS_TIMEOUT", "100ms")
    else:
        monkeypatch.setattr(stores, "REQUEST_S", 1)
    with pytest.raises(TargetFailed, match="the request timed out"):
        await Bucket("s3://bucket/hanging").folders("")


@pytest.mark.parametrize(
    ("bucket", "checksums"), [("locked", [False, True, True]), ("plain", [False, False])]
)
async def test_an_upload_has_a_checksum_once_the_store_has_asked_for_one(bucket, checksums):
    target = Bucket(f"s3://{bucket}/graph")
    assert await target.create("first", b"content")
    await target.put("second", b"content")
    assert checksums == UPLOADS


async def test_a_refused_checksum_is_not_sent_again():
    target = Bucket("s3://plain/graph")
    with pytest.raises(TargetFailed):
        await target.put("retained", b"content")
    await target.put("other", b"content")
    assert UPLOADS == [False, True, False]


async def test_an_error_keeps_the_message_of_the_store():
    with pytest.raises(TargetFailed, match="InvalidRequest, The bucket's quota is used up"):
        await Bucket("s3://full/graph").put("name", b"content")
