"""A TCP proxy between a client and a server, which causes faults."""

import contextlib
import socket
import threading
import time


class Proxy:
    def __init__(self, server: str) -> None:
        self._server = server.removeprefix("http://").split(":")
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        self.loses_reply = False
        """Whether the connection breaks as soon as the next reply comes."""
        self.delay = 0.0
        """How late replies come, in seconds."""
        self.always = b""
        """The reply to all calls, instead of the server's."""
        self.saw_batch = False
        """Whether the client has sent `POST /v1/calls`."""
        self.saw_too_large = False
        """Whether the server has responded with 413."""
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._connect, args=(client,), daemon=True).start()

    def _connect(self, client: socket.socket) -> None:
        with (
            client,
            contextlib.suppress(OSError),
            socket.create_connection((self._server[0], int(self._server[1]))) as server,
        ):
            threading.Thread(target=self._send, args=(client, server), daemon=True).start()
            while part := server.recv(1 << 16):
                if part.startswith(b"HTTP/1.1 413"):
                    self.saw_too_large = True
                if self.loses_reply:
                    self.loses_reply = False
                    break
                if self.always:
                    client.sendall(self.always)
                    break
                time.sleep(self.delay)
                client.sendall(part)
            client.shutdown(socket.SHUT_RDWR)

    def _send(self, client: socket.socket, server: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while part := client.recv(1 << 16):
                if b"/v1/calls HTTP/" in part:
                    self.saw_batch = True
                server.sendall(part)
            server.shutdown(socket.SHUT_RDWR)
