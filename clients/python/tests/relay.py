"""An HTTP proxy that notes the requests of a client, and can answer in place of the server."""

import contextlib
import json
import threading
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import httpx

Forward = Callable[[], httpx.Response]


@dataclass
class Seen:
    path: str
    headers: dict[str, str]
    body: Any

    @property
    def kind(self) -> str:
        """The last part of the path."""
        return self.path.rsplit("/", 1)[1]


class Relay(ThreadingHTTPServer):
    daemon_threads = True
    request_queue_size = 256

    def __init__(self, server: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.http = httpx.Client(base_url=server, timeout=60, limits=httpx.Limits(max_connections=None))
        self.seen: list[Seen] = []
        self.rules: dict[str, Callable[[Seen, Forward], httpx.Response | None]] = {}
        """How to answer each kind of request. Without an answer, the connection breaks."""
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def bodies(self, kind: str) -> list[Any]:
        return [seen.body for seen in self.seen if seen.kind == kind]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Relay

    def do_POST(self) -> None:
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = {name: value for name, value in self.headers.items() if name != "Host"}
        seen = Seen(self.path, headers, json.loads(content or "null"))
        self.server.seen.append(seen)

        def forward() -> httpx.Response:
            # httpx may close an idle connection just when another thread begins to use it. So none must become idle.
            sent = headers | {"Connection": "close"}
            return self.server.http.request(self.command, self.path, headers=sent, content=content)

        self.close_connection = True
        with contextlib.suppress(OSError, httpx.TransportError):
            rule = self.server.rules.get(seen.kind)
            if response := rule(seen, forward) if rule else forward():
                self.send_response(response.status_code)
                self.send_header("Content-Length", str(len(response.content)))
                self.end_headers()
                self.wfile.write(response.content)
                self.close_connection = False

    do_GET = do_PUT = do_DELETE = do_POST

    def log_message(self, *_: object) -> None: ...


def unknown_route(*_: object) -> httpx.Response:
    """Answers as an older server does."""
    return httpx.Response(404, json={"code": "ROUTE_NOT_FOUND", "status": 404, "detail": "", "retryable": False})
