"""The transports of workers and their runs, and the pool of all transports."""

import asyncio
import socket
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest

from handfast._io import AsyncIo, BlockingIo, Fault, block
from handfast._lean_http import LeanRequest, ResponseParser

OK = b"HTTP/1.1 200 OK\r\n"


@pytest.mark.parametrize("size", [1, 1000])
@pytest.mark.parametrize(
    ("sent", "body", "can_reuse"),
    [
        (OK + b"Content-Length: 2\r\n\r\nab", b"ab", True),
        (OK + b"content-length: 2\r\nConnection: Close\r\n\r\nab", b"ab", False),
        (b"HTTP/1.0 200 OK\r\ncontent-length: 2\r\n\r\nab", b"ab", False),
        (b"HTTP/1.1 103 Hints\r\nlink: x\r\n\r\nHTTP/1.1 204\r\n\r\n", b"", True),
        (
            OK + b"transfer-encoding: chunked\r\n\r\n1;x\r\na\r\n2\r\n\r\n\r\n0\r\nt: 1\r\n\r\n",
            b"a\r\n",
            True,
        ),
        (OK + b"\r\nab", b"ab", False),
        (OK + b"content-length: 3\r\n\r\nab", None, False),
        (OK + b"content-length: -1\r\n\r\nab", None, False),
        (b"SSH-2.0\r\n\r\n", None, False),
    ],
)
def test_each_form_of_a_response(sent, body, can_reuse, size):
    parser = ResponseParser()
    pieces = [*(sent[at : at + size] for at in range(0, len(sent), size)), b""]
    try:
        got = next(filter(None, map(parser.feed, pieces))).body
    except httpx.RemoteProtocolError:
        got = None
    assert (got, parser.can_reuse) == (body, can_reuse)


@pytest.fixture
def server():
    """Responds with the caller's port, once `gate` lets it."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            server.gate()
            self.wfile.write(OK + b"content-length: 5\r\n\r\n%5d" % self.client_address[1])

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

    with Server(("127.0.0.1", 0), Handler) as server:
        server.gate = lambda: None
        yield server


def serve(server):
    threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()


def get(url, is_lean=True):
    return LeanRequest.of("GET", url, "/", {}) if is_lean else httpx.Request("GET", url)


@pytest.mark.parametrize("is_lean", [False, True])
def test_many_callers_keep_their_connections(server, is_lean):
    io, url = BlockingIo(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)), "http://127.0.0.1:%d"
    server.gate = threading.Barrier(40, timeout=60).wait
    serve(server)

    def port(_):
        return block(io.exchange(get(url % server.server_port, is_lean), 60)).body

    with ThreadPoolExecutor(40) as threads:
        assert {*threads.map(port, range(40))} == {*threads.map(port, range(40))}
    block(io.close())
    server.shutdown()


@pytest.mark.parametrize("kind", [BlockingIo, AsyncIo])
def test_tls_is_checked_and_faults_say_whether_the_request_has_left(server, kind, tmp_path):
    key, certificate = tmp_path / "key", tmp_path / "certificate"
    command = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=a"]
    command += ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate]
    subprocess.run(command, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    serve(server)

    async def check():
        io, url = kind(ssl.create_default_context(cafile=certificate)), "https://127.0.0.1:%d"
        first, second = [await io.exchange(get(url % server.server_port), 60) for _ in range(2)]
        assert (first.status, first.body) == (200, second.body)
        stranger = kind(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        assert not (await stranger.exchange(get(url % server.server_port), 60)).sent
        with socket.socket() as silent:
            silent.bind(("127.0.0.1", 0))
            request = get(f"http://127.0.0.1:{silent.getsockname()[1]}")
            assert not (await io.exchange(request, 60)).sent
            silent.listen()
            assert isinstance(await io.exchange(request, 0.05), Fault)
        await io.close()

    asyncio.run(check())
    server.shutdown()
