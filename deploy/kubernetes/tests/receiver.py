"""Records the webhook events and heartbeats that pods send to the test's bridge."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Receiver(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("10.1.0.1", 0), Handler)
        self.url = f"http://10.1.0.1:{self.server_port}"
        self.events: list[str] = []
        self.heartbeats = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_GET(self) -> None:
        self.server.heartbeats += 1
        self.acknowledge()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.events.append(json.loads(body)["event"])
        self.acknowledge()

    def acknowledge(self) -> None:
        self.send_response_only(204)
        self.end_headers()
