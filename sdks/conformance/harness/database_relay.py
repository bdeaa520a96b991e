"""Stands between a program and its database, and breaks a connection at a chosen statement."""

import re
import socket
import threading
from contextlib import suppress
from urllib.parse import urlsplit

# PostgreSQL's messages that prepare a statement under a name, and that bind one to run it.
_PARSE = re.compile(rb"P\0...(\w+)\0([^\0]*)\0", re.DOTALL)
_BIND = re.compile(rb"B\0...\0(\w+)\0", re.DOTALL)


class DatabaseRelay:
    """It finds no statement in a connection with TLS."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        self._server = (parts.hostname, parts.port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        own = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.url = url.replace(f"{parts.hostname}:{parts.port}", own)
        self.lose(None)
        threading.Thread(target=self._accept, daemon=True).start()

    def lose(self, what: str | None, of: bytes = b"COMMIT") -> None:
        """Loses the `request` or the `response` of the next statement that has this text."""
        self._what, self._text, self.has_lost = what, of, False

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, socket.create_connection(self._server) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            is_muted = threading.Event()
            back = threading.Thread(target=_respond, args=[server, client, is_muted], daemon=True)
            back.start()
            prepared: dict[bytes, bytes] = {}
            with suppress(OSError):
                while data := client.recv(65536):
                    prepared.update(_PARSE.findall(data))
                    bound = (prepared.get(name, b"") for name in _BIND.findall(data))
                    if self._what and self._text in b" ".join([_PARSE.sub(b"", data), *bound]):
                        what, self._what, self.has_lost = self._what, None, True
                        if what == "request":
                            break
                        is_muted.set()
                    server.sendall(data)
            _end(client, server)
            back.join()


def _respond(server: socket.socket, client: socket.socket, is_muted: threading.Event) -> None:
    with suppress(OSError):
        while (data := server.recv(65536)) and not is_muted.is_set():
            client.sendall(data)
    _end(client, server)


def _end(*sockets: socket.socket) -> None:
    for one in sockets:
        with suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)
