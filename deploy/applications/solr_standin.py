"""A stand-in for Solr that records what CKAN indexes. Every query has an empty result."""

import json
import re
from contextlib import ExitStack
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any

EMPTY_RESULT = {
    "response": {"numFound": 0, "docs": []},
    "facet_counts": {"facet_fields": {"groups": [], "owner_org": []}},
}


class Solr(ThreadingHTTPServer):
    """`documents` is the index by dataset id. `updates` lists the name of each dataset that was sent."""

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/solr/ckan"
        self.documents: dict[str, dict[str, Any]] = {}
        self.updates: list[str] = []
        self.is_available = True
        Thread(target=self.serve_forever, daemon=True).start()
        stack.callback(self.server_close)
        stack.callback(self.shutdown)

    def update(self, body: str) -> None:
        """Applies one of the requests in ckan/lib/search/index.py."""
        if body.startswith("["):
            for document in json.loads(body):
                self.documents[document["id"]] = document
                self.updates.append(document["name"])
        elif match := re.search(r'\(id:"([^"]+)"', body):
            self.documents = {key: it for key, it in self.documents.items() if match[1] not in (key, it["name"])}
        elif "<delete>" in body:
            self.documents = {}


class Handler(BaseHTTPRequestHandler):
    server: Solr

    def do_GET(self) -> None:
        self.send_response_only(HTTPStatus.OK if self.server.is_available else HTTPStatus.SERVICE_UNAVAILABLE)
        self.end_headers()
        self.wfile.write(b'<schema name="ckan-2.12"/>' if "schema" in self.path else json.dumps(EMPTY_RESULT).encode())

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if "/update" in self.path and self.server.is_available:
            self.server.update(body)
        self.do_GET()
