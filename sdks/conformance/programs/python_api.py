"""Lets one text use either API of the SDK, and of the libraries around it."""

import asyncio
import contextlib
import functools
import inspect
import os
import socket
import sys
import threading
from collections.abc import AsyncIterator, Callable, Coroutine
from pathlib import Path
from typing import Any

import httpx
import sqlalchemy
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

import handfast
from handfast import json

IS_ASYNC = "asyncio" in sys.argv[1:]
DRIVERS = {
    "postgres": "postgresql+asyncpg" if IS_ASYNC else "postgresql+psycopg",
    "mysql": "mysql+aiomysql" if IS_ASYNC else "mysql+pymysql",
}

Json = dict[str, Any]
SERVERS: list[asyncio.Task[None]] = []


class OwnError(Exception):
    """What a block raises when it is told to fail."""


def run_blocking(flow: Coroutine[Any, Any, Any]) -> Any:
    try:
        flow.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("the blocking API has suspended")


def callback(function: Callable[..., Any]) -> Callable[..., Any]:
    """A coroutine function in the form that the API in use takes."""
    return function if IS_ASYNC else lambda *given: run_blocking(function(*given))


async def done(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


@contextlib.asynccontextmanager
async def entered(block: Any) -> AsyncIterator[Any]:
    async with contextlib.AsyncExitStack() as stack:
        yield await stack.enter_async_context(block) if IS_ASYNC else stack.enter_context(block)


def say(value: Json) -> None:
    print(json.dumps(value), flush=True)


async def read_line() -> str:
    return await asyncio.to_thread(sys.stdin.readline) if IS_ASYNC else sys.stdin.readline()


async def stop(command: Json, name: str) -> None:
    if name in command.get("stops", []):
        say({"at": name})
        await read_line()
    if "stops_url" in command:
        await done(http().get(f"{command['stops_url']}/{name}"))


@functools.cache
def http() -> Any:
    kind = httpx.AsyncClient if IS_ASYNC else httpx.Client
    return kind(timeout=None, trust_env=False, verify=False)


@functools.cache
def client(timeout_ms: int, token: str | Path | None = None, **options: Any) -> Any:
    kind = handfast.AsyncHandfast if IS_ASYNC else handfast.Handfast
    url, token = os.environ["HANDFAST_URL"], token or os.environ["HANDFAST_TOKEN"]
    return kind(url, token=token, timeout=timeout_ms / 1000, **options)


@functools.cache
def sessions(url: str) -> Any:
    scheme, rest = url.split("://")
    url = f"{DRIVERS[scheme]}://{rest}"
    if IS_ASYNC:
        return async_sessionmaker(create_async_engine(url))
    return sessionmaker(sqlalchemy.create_engine(url))


async def install(module: Any, url: str) -> None:
    async with entered(sessions(url).begin()) as db:
        await done((module.install_async if IS_ASYNC else module.install)(db))


async def execute(db: Any, statements: list[str], swallow: bool = False) -> None:
    for text in statements:
        with contextlib.suppress(*[sqlalchemy.exc.DBAPIError] * swallow):
            connection = await done(db.connection())
            await done(connection.exec_driver_sql(text, None, {"no_parameters": True}))


def outside_if_told(told: Json) -> contextlib.AbstractContextManager[None]:
    return handfast.outside_transaction() if told.get("outside") else contextlib.nullcontext()


async def commit_alone(url: str, statements: list[str], told: Json) -> None:
    """Writes as code does that knows nothing of the block or step around it."""
    if statements:
        with outside_if_told(told):
            async with entered(sessions(url).begin()) as db:
                await execute(db, statements)


def listen(app: Any) -> int:
    """Serves an application of ASGI or WSGI until the program ends, and returns its port."""
    if IS_ASYNC:
        import uvicorn

        listener = socket.create_server(("127.0.0.1", 0))
        server = uvicorn.Server(uvicorn.Config(app, log_config=None))
        SERVERS.append(asyncio.create_task(server.serve([listener])))
        return listener.getsockname()[1]
    from werkzeug.serving import make_server

    blocking = make_server("127.0.0.1", 0, app, threaded=True)
    threading.Thread(target=blocking.serve_forever, daemon=True).start()
    return blocking.server_port
