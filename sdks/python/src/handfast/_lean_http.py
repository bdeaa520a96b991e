"""Transports that cost a fraction of httpx's, for workers, their runs, and the commits of blocks.

With short work, httpx would take most of a process's time. These speak only HTTP/1.1, serve one
request at a time, and keep one connection for each address. They raise the errors of httpx.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import select
import socket
import ssl
import time
from collections.abc import Generator, Iterator, Mapping
from typing import NamedTuple

import httpx

ANSWER_BYTES_MAX = 8 << 20
CONNECT_TIMEOUT = 3.0
IDLE_SECONDS = 30.0
_RECEIVE_BYTES = 1 << 16

_Address = tuple[str, int, bool]
"""Host, port, and whether it has TLS."""


class LeanRequest(NamedTuple):
    address: _Address
    data: bytes

    @classmethod
    def of(
        cls, method: str, base: str, path: str, headers: Mapping[str, str], content: bytes = b""
    ) -> LeanRequest:
        """`path` is escaped already."""
        address, host, root = _parts(base)
        lines = [f"{method} {root}{path} HTTP/1.1", f"host: {host}"]
        lines += [f"{name}: {value}" for name, value in headers.items()]
        if content or method != "GET":
            lines.append(f"content-length: {len(content)}")
        return cls(address, "\r\n".join([*lines, "", ""]).encode() + content)


@functools.lru_cache(maxsize=64)
def _parts(base: str) -> tuple[_Address, str, str]:
    """The address, the value of `Host`, and the path."""
    url = httpx.URL(base)
    has_tls = url.scheme == "https"
    address = url.raw_host.decode(), url.port or (443 if has_tls else 80), has_tls
    return address, url.netloc.decode(), url.raw_path.decode().rstrip("/")


class LeanResponse(NamedTuple):
    status: int
    headers: dict[str, str]
    """Names are in lower case."""
    body: bytes


class ResponseParser:
    """`feed` takes the received bytes, and no bytes at the end of the connection."""

    def __init__(self) -> None:
        self._buffer, self._received, self._has_ended = bytearray(), 0, False
        self._parsing = self._response()
        self.can_reuse = False

    def feed(self, data: bytes) -> LeanResponse | None:
        """Returns the response once it is complete."""
        self._buffer += data
        self._received, self._has_ended = self._received + len(data), not data
        if self._received > ANSWER_BYTES_MAX:
            raise httpx.ReadError(f"the answer is longer than {ANSWER_BYTES_MAX} bytes")
        try:
            next(self._parsing)
        except StopIteration as end:
            response: LeanResponse = end.value
            return response
        except ValueError, IndexError:
            raise httpx.RemoteProtocolError("the answer is not HTTP/1.1") from None
        if self._has_ended:
            raise httpx.RemoteProtocolError("the connection has ended before the answer")
        return None

    def _response(self) -> Generator[None, None, LeanResponse]:
        status = 100
        while status < 200:
            first, *lines = (yield from self._until(b"\r\n\r\n")).decode("latin-1").split("\r\n")
            status = int(first.split()[1])
        parts = (line.partition(":") for line in lines)
        headers = {name.lower(): value.strip() for name, _, value in parts}
        if status in (204, 304):
            body = b""
        elif "chunked" in headers.get("transfer-encoding", "").lower():
            body = yield from self._chunks()
        elif "content-length" in headers:
            body = yield from self._take(int(headers["content-length"]))
        else:
            while not self._has_ended:
                yield
            body = bytes(self._buffer)
        closes = self._has_ended or "close" in headers.get("connection", "").lower()
        self.can_reuse = first.startswith("HTTP/1.1 ") and not (closes or self._buffer)
        return LeanResponse(status, headers, body)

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


@contextlib.contextmanager
def _failing_as(kind: type[httpx.TransportError]) -> Iterator[None]:
    try:
        yield
    except TimeoutError as error:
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


class LeanTransport:
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: dict[_Address, tuple[socket.socket, float]] = {}

    def send(self, request: LeanRequest, within: float) -> LeanResponse:
        address, parser = request.address, ResponseParser()
        connection = self._connection(address, min(within, CONNECT_TIMEOUT))
        end = time.monotonic() + within
        try:
            with _failing_as(httpx.ReadError):
                if connection.gettimeout() != within:
                    connection.settimeout(within)
                # A server that refuses a long body may respond, and close, before it has all.
                with contextlib.suppress(ConnectionError):
                    connection.sendall(request.data)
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


class AsyncLeanTransport:
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: dict[_Address, tuple[_Streams, float]] = {}

    async def send(self, request: LeanRequest, within: float) -> LeanResponse:
        address = request.address
        reader, writer = await self._connection(address, min(within, CONNECT_TIMEOUT))
        parser, loop = ResponseParser(), asyncio.get_running_loop()
        timer = loop.call_later(within, reader.set_exception, TimeoutError())
        try:
            with _failing_as(httpx.ReadError):
                writer.write(request.data)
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
