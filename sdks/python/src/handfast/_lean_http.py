"""Transports for httpx that cost a fraction of its own, for workers and the runs that they serve.

With short functions, httpx's own transport would take most of a process's time. These speak only
HTTP/1.1, serve one request at a time, and keep one connection for each address.
"""

from __future__ import annotations

import asyncio
import contextlib
import select
import socket
import ssl
import time
from collections.abc import Generator, Iterator

import httpx

ANSWER_BYTES_MAX = 8 << 20
IDLE_SECONDS = 30.0
_RECEIVE_BYTES = 1 << 16

_Address = tuple[str, int, bool]
"""Host, port, and whether it has TLS."""


class ResponseParser:
    """`feed` takes the received bytes, and no bytes at the end of the connection."""

    def __init__(self) -> None:
        self._buffer, self._received, self._has_ended = bytearray(), 0, False
        self._parsing = self._response()
        self.can_reuse = False

    def feed(self, data: bytes) -> httpx.Response | None:
        """Returns the response once it is complete."""
        self._buffer += data
        self._received, self._has_ended = self._received + len(data), not data
        if self._received > ANSWER_BYTES_MAX:
            raise httpx.ReadError(f"the answer is longer than {ANSWER_BYTES_MAX} bytes")
        try:
            next(self._parsing)
        except StopIteration as end:
            response: httpx.Response = end.value
            return response
        except (ValueError, IndexError):
            raise httpx.RemoteProtocolError("the answer is not HTTP/1.1") from None
        if self._has_ended:
            raise httpx.RemoteProtocolError("the connection has ended before the answer")
        return None

    def _response(self) -> Generator[None, None, httpx.Response]:
        status = 100
        while status < 200:
            first, *lines = (yield from self._until(b"\r\n\r\n")).split(b"\r\n")
            status = int(first.split()[1])
        parts = (line.partition(b":") for line in lines)
        headers = {name.lower(): value.strip() for name, _, value in parts}
        if status in (204, 304):
            body = b""
        elif b"chunked" in headers.get(b"transfer-encoding", b"").lower():
            body = yield from self._chunks()
        elif b"content-length" in headers:
            body = yield from self._take(int(headers[b"content-length"]))
        else:
            while not self._has_ended:
                yield
            body = bytes(self._buffer)
        closes = self._has_ended or b"close" in headers.get(b"connection", b"").lower()
        self.can_reuse = first.startswith(b"HTTP/1.1 ") and not (closes or self._buffer)
        return httpx.Response(status, headers=headers, stream=httpx.ByteStream(body))

    def _chunks(self) -> Generator[None, None, bytes]:
        body = bytearray()
        while size := int((yield from self._until(b"\r\n")).partition(b";")[0], 16):
            body += yield from self._take(size)
            yield from self._until(b"\r\n")
        while (yield from self._until(b"\r\n")):
            pass
        return bytes(body)

    def _until(self, end: bytes) -> Generator[None, None, bytes]:
        while (at := self._buffer.find(end)) < 0:
            yield
        return (yield from self._take(at + len(end)))[:at]

    def _take(self, count: int) -> Generator[None, None, bytes]:
        if count < 0:
            raise ValueError
        while len(self._buffer) < count:
            yield
        taken = bytes(self._buffer[:count])
        del self._buffer[:count]
        return taken


def _encoded(request: httpx.Request) -> bytes:
    lines = [b"%b %b HTTP/1.1" % (request.method.encode(), request.url.raw_path)]
    return b"\r\n".join([*lines, *map(b": ".join, request.headers.raw), b"", request.content])


def _address(url: httpx.URL) -> _Address:
    has_tls = url.scheme == "https"
    return url.raw_host.decode(), url.port or (443 if has_tls else 80), has_tls


@contextlib.contextmanager
def _failing_as(kind: type[httpx.TransportError]) -> Iterator[None]:
    try:
        yield
    except (TimeoutError, asyncio.TimeoutError) as error:
        late = httpx.ConnectTimeout if kind is httpx.ConnectError else httpx.ReadTimeout
        raise late("timed out") from error
    except OSError as error:
        raise kind(str(error)) from error


def _is_usable(connection: socket.socket, idle_since: float) -> bool:
    """An idle connection has something to read only if the other side has closed it."""
    if time.monotonic() > idle_since + IDLE_SECONDS:
        return False
    if not hasattr(select, "poll"):
        return not select.select([connection], [], [], 0)[0]
    events = select.poll()
    events.register(connection, select.POLLIN)
    return not events.poll(0)


class LeanTransport(httpx.BaseTransport):
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: dict[_Address, tuple[socket.socket, float]] = {}

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        address, timeout = _address(request.url), request.extensions["timeout"]
        connection, parser = self._connection(address, timeout["connect"]), ResponseParser()
        end = time.monotonic() + timeout["read"]
        try:
            with _failing_as(httpx.ReadError):
                if connection.gettimeout() != timeout["read"]:
                    connection.settimeout(timeout["read"])
                # A server that refuses a long body may respond, and close, before it has all.
                with contextlib.suppress(ConnectionError):
                    connection.sendall(_encoded(request))
                while (response := parser.feed(connection.recv(_RECEIVE_BYTES))) is None:
                    if time.monotonic() > end:
                        raise TimeoutError
            return response
        finally:
            if parser.can_reuse:
                self._idle[address] = connection, time.monotonic()
            else:
                connection.close()

    def _connection(self, address: _Address, within: float) -> socket.socket:
        if idle := self._idle.pop(address, None):
            if _is_usable(*idle):
                return idle[0]
            idle[0].close()
        host, port, has_tls = address
        with _failing_as(httpx.ConnectError):
            connection = socket.create_connection((host, port), within)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return (
                self._tls.wrap_socket(connection, server_hostname=host) if has_tls else connection
            )

    def close(self) -> None:
        while self._idle:
            self._idle.popitem()[1][0].close()


_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class AsyncLeanTransport(httpx.AsyncBaseTransport):
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: dict[_Address, tuple[_Streams, float]] = {}

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        address, timeout = _address(request.url), request.extensions["timeout"]
        reader, writer = await self._connection(address, timeout["connect"])
        parser, loop = ResponseParser(), asyncio.get_running_loop()
        timer = loop.call_later(timeout["read"], reader.set_exception, TimeoutError())
        try:
            with _failing_as(httpx.ReadError):
                writer.write(_encoded(request))
                while (response := parser.feed(await reader.read(_RECEIVE_BYTES))) is None:
                    pass
            return response
        finally:
            timer.cancel()
            if parser.can_reuse:
                self._idle[address] = (reader, writer), time.monotonic()
            else:
                writer.transport.abort()

    async def _connection(self, address: _Address, within: float) -> _Streams:
        if idle := self._idle.pop(address, None):
            (reader, writer), since = idle
            is_open = not (writer.is_closing() or reader.at_eof() or reader.exception())
            if is_open and _is_usable(writer.get_extra_info("socket"), since):
                return reader, writer
            writer.transport.abort()
        host, port, has_tls = address
        with _failing_as(httpx.ConnectError):
            opening = asyncio.open_connection(host, port, ssl=self._tls if has_tls else None)
            return await asyncio.wait_for(opening, within)

    async def aclose(self) -> None:
        while self._idle:
            (_, writer), _ = self._idle.popitem()[1]
            writer.transport.abort()
        # An aborted transport closes its socket in the loop's next turn.
        await asyncio.sleep(0)
