"""A card provider with idempotency keys. It stands for somebody else's service."""

import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Response = tuple[int, Any]


class Provider(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.lock = threading.Lock()
        self.charges: dict[str, dict[str, Any]] = {}
        self.refunded_keys: set[str] = set()
        self.transfers: dict[str, dict[str, Any]] = {}

    def charge(self, key: str, card: str, amount: int) -> Response:
        with self.lock:
            # A charge that arrives after its own refund must not take effect.
            if key in self.refunded_keys:
                return 409, {"error": "this key was refunded"}
            if card == "declined":
                return 402, {"error": "the card is declined"}
            new = {"id": f"ch_{len(self.charges) + 1}", "card": card, "amount": amount}
            return 201, {"id": self.charges.setdefault(key, new)["id"]}

    def refund(self, key: str) -> Response:
        with self.lock:
            self.refunded_keys.add(key)
        return 200, {}

    def transfer(self, amount: int) -> Response:
        with self.lock:
            id = f"tr_{len(self.transfers) + 1}"
            self.transfers[id] = {"id": id, "card": "transfer", "amount": amount, "refunded": False}
        return 201, {"id": id}

    def refund_transfer(self, id: str) -> Response:
        with self.lock:
            if id in self.transfers:
                self.transfers[id]["refunded"] = True
        return 200, {}

    def books(self) -> list[dict[str, Any]]:
        with self.lock:
            charges = self.charges.items()
            books = [{**charge, "refunded": key in self.refunded_keys} for key, charge in charges]
            return books + [dict(transfer) for transfer in self.transfers.values()]


class Handler(BaseHTTPRequestHandler):
    server: Provider

    def do_GET(self) -> None:
        found = self.path == "/charges"
        self.respond((200, self.server.books()) if found else (404, {"error": "no such route"}))

    def do_POST(self) -> None:
        try:
            body = json.loads(self.read_body())
        except ValueError:
            body = None
        key = self.headers.get("Idempotency-Key")
        match self.path, body:
            case "/charges", {"card": str(card), "amount": int(amount)} if key:
                self.respond(self.server.charge(key, card, amount))
            case "/refunds", {"key": str(refunded_key)}:
                self.respond(self.server.refund(refunded_key))
            case "/transfers", {"amount": int(amount)}:
                self.respond(self.server.transfer(amount))
            case "/refunds", {"charge": str(id)}:
                self.respond(self.server.refund_transfer(id))
            case _:
                self.respond((400, {"error": "no valid charge, transfer or refund: see README.md"}))

    def read_body(self) -> bytes:
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()
        return body

    def respond(self, response: Response) -> None:
        status, value = response
        body = json.dumps(value).encode()
        try:
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(body)
        except ConnectionError:
            self.log_message("the caller has gone")


if __name__ == "__main__":
    Provider(int(sys.argv[1])).serve_forever()
