"""The HTTP server that the stand-ins share: login, injected faults, and a control path for tests.

It prints its port, and ends when its standard input is closed. Given a certificate and a key, it uses TLS.
POST /_standin sets options and runs actions; its response holds the counters. The option `clock_ahead` shifts the
Date header by that many seconds. `fail_with` rejects requests with a text, and `ignore_method` acknowledges those of
one method without effect.
"""

import base64
import json
import ssl
import sys
import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

Json = dict[str, Any]

BASIC = "Basic " + base64.b64encode(b"backup:secret").decode()


@dataclass
class Request:
    method: str
    path: list[str]
    query: dict[str, list[str]]
    headers: Message
    body: bytes

    def get(self, name: str, default: str = "") -> str:
        return self.query.get(name, [default])[0]

    def json(self) -> Any:
        return json.loads(self.body or b"{}")


@dataclass
class Response:
    body: Any
    status: int = 200
    headers: dict[str, str] = field(default_factory=dict)


class HttpError(Exception):
    def __init__(self, status: int, body: Any) -> None:
        self.response = Response(body, status)


class Service:
    """One product. Requests are handled one at a time."""

    def __init__(self) -> None:
        self.options: Json = {}
        self.counters: Counter[str] = Counter()
        self.lock = threading.Lock()

    def handle(self, request: Request) -> Response:
        raise NotImplementedError

    def act(self, actions: Json) -> None:
        """Runs the actions among the members of a control request."""

    def is_authorized(self, request: Request) -> bool:
        return request.headers.get("Authorization") == BASIC

    def clock(self) -> float:
        """The server's time, in seconds since the epoch."""
        return time.time() + float(self.options.get("clock_ahead", 0))

    def take(self, option: str) -> bool:
        """Whether a fault that is set for a number of requests applies to this one."""
        is_due = bool(self.options.get(option, 0) > 0)
        self.options[option] = self.options.get(option, 0) - is_due
        return is_due

    def respond(self, request: Request) -> Response | None:
        """None closes the connection."""
        if request.path == ["_standin"]:
            self.options.update(request.json())
            self.act(request.json())
            return Response(self.counters)
        self.counters["requests"] += 1
        self.counters[f"{request.method} /{'/'.join(request.path[:3])}"] += 1
        if time.monotonic() < self.options.get("retry_at", 0):
            self.counters["too_early"] += 1
        if not self.is_authorized(request):
            return Response({"error": {"message": "User Not Authenticated"}}, 401)
        if not self.take("healthy"):
            if self.take("throttle"):
                self.options["retry_at"] = time.monotonic() + 1
                return Response({"error": {"message": "Rate limit exceeded"}}, 429, {"Retry-After": "1"})
            if self.take("disconnect"):
                return None
            if text := self.options.get("fail_with"):
                return Response({"error": {"message": text}, "errorMessage": text, "detail": text}, 400)
            if request.method == self.options.get("ignore_method"):
                return Response({"result": {}})
        try:
            return self.handle(request)
        except HttpError as error:
            return error.response


def serve(service: Service) -> None:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def exchange(self) -> None:
            url = urlsplit(self.path)
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            path = [unquote(segment) for segment in url.path.split("/") if segment]
            with service.lock:
                service.counters["proxied"] += bool(url.netloc)
                response = service.respond(Request(self.command, path, parse_qs(url.query), self.headers, body))
            if response is None:
                self.close_connection = True
                return
            content = response.body if isinstance(response.body, bytes) else json.dumps(response.body).encode()
            self.send_response(response.status)
            for name, value in {"Content-Type": "application/json", **response.headers}.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else content)

        def date_time_string(self, timestamp: float | None = None) -> str:
            return super().date_time_string(service.clock() if timestamp is None else timestamp)

        def log_message(self, *_: Any) -> None:
            pass

    for method in ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"):
        setattr(Handler, f"do_{method}", Handler.exchange)
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if len(sys.argv) == 3:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(sys.argv[1], sys.argv[2])
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(server.server_port, flush=True)
    sys.stdin.read()
