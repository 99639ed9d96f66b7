"""A forward proxy on loopback, which needs a password and tunnels to one port of loopback."""

import select
import socket
import threading
from base64 import b64encode
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from kotoba_server.daemon.dev_cluster import HOST


class Tunnel(BaseHTTPRequestHandler):
    def do_CONNECT(self):
        if self.headers["proxy-authorization"] != f"Basic {b64encode(b'db:top/secret').decode()}":
            self.send_error(407)
            return
        self.server.targets.add(self.path)
        with socket.create_connection((HOST, self.server.target_port)) as target, suppress(OSError):
            self.send_response(200)
            self.end_headers()
            opposite = {self.connection: target, target: self.connection}
            while True:
                for source in select.select(list(opposite), [], [])[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    opposite[source].sendall(data)

    def log_message(self, *_):
        pass


@contextmanager
def proxy_to(port, tls=None):
    """Yield the server. Its ``url`` has the password, and ``targets`` the requested addresses."""
    with ThreadingHTTPServer((HOST, 0), Tunnel) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.url = f"{'https' if tls else 'http'}://db:top%2Fsecret@{HOST}:{server.server_port}"
        server.target_port, server.targets = port, set()
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
