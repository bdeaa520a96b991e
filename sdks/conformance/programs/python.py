"""The conformance program of the Python SDK. With the argument `asyncio` it uses that API.

One text serves both: without `asyncio`, no coroutine here ever suspends.
"""

import asyncio
import contextlib
import functools
import importlib
import os
import sys
import threading
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any

import anyio
import python_forks
import python_history
import python_sagas
import sqlalchemy
from python_actions import Actions
from python_api import (
    IS_ASYNC,
    Json,
    OwnError,
    callback,
    client,
    commit_alone,
    done,
    entered,
    execute,
    install,
    listen,
    read_line,
    run_blocking,
    say,
    sessions,
    stop,
)

import handfast
from handfast import barrier, fence, json
from handfast.idempotency import AsgiMiddleware, Rule, WsgiMiddleware


def outcome_of(end: Any) -> Json:
    if isinstance(end, handfast.Aborted):
        retryable = {"retryable": True} if end.retryable else {}
        return {"outcome": "aborted", "gid": end.gid, "code": end.code} | retryable
    if isinstance(end, handfast.Paused):
        return {"outcome": "paused", "gid": end.gid, "step": end.step}
    if isinstance(end, handfast.Unknown):
        return {"outcome": "unknown", "gid": end.gid}
    is_erased = end.transaction.get("erased")
    outputs = {} if is_erased else handfast.Committed(end.transaction).outputs
    return {"outcome": "committed", "gid": end.gid, "outputs": outputs}


async def submit(hf: Any, command: Json) -> Json:
    options = {name: command.get(name) for name in ("gid", "input", "traceparent")}
    return outcome_of(await done(hf.submit(command["branches"], **options)))


async def saga(hf: Any, command: Json) -> Json:
    options = {name: command.get(name) for name in ("gid", "input", "traceparent")}
    return outcome_of(await done(hf.run_saga(command["name"], **options)))


async def start(hf: Any, command: Json) -> Json:
    return {"started": (await done(hf.start(command["branches"], command["gid"]))).gid}


async def wait(hf: Any, command: Json) -> Json:
    return outcome_of(await done(hf.wait(command["gid"], command["wait_ms"] / 1000)))


async def signal(hf: Any, command: Json) -> Json:
    return dict(await done(hf.signal(command["gid"], command["name"], command.get("data"))))


async def cancel(hf: Any, command: Json) -> Json:
    return dict(await done(hf.cancel(command["gid"], command["branch"])))


async def cancel_run(hf: Any, command: Json) -> Json:
    await done((await done(hf.get_run(command["gid"]))).cancel())
    return {"cancelled": True}


async def cancel_block() -> None:
    if not IS_ASYNC:
        raise OwnError
    CANCEL_SCOPES.pop().cancel()
    await anyio.sleep_forever()


async def run_work(command: Json, work: Callable[[], Any]) -> None:
    await stop(command, "opened")
    await work()
    await stop(command, "worked")
    if command.get("fail"):
        raise OwnError
    if command.get("cancel"):
        await cancel_block()


async def run_block(block: Any, command: Json, work: Callable[[], Any]) -> Json:
    ran = False
    try:
        async with entered(block):
            ran = True
            await run_work(command, work)
    except (handfast.Aborted, handfast.AlreadyCommitted, handfast.Unknown) as end:
        return outcome_of(end) | {"ran": ran}
    except OwnError, sqlalchemy.exc.DBAPIError:
        pass
    except RuntimeError:
        # The block refuses to commit after the application's own commit or rollback.
        if block.outcome != "aborted":
            raise
    told = outcome_of(block.result) if block.result else {}
    return told | {"outcome": block.outcome, "gid": block.gid, "ran": ran}


def block_options(command: Json) -> Json:
    deadline = command["deadline_ms"] / 1000
    return {
        "gid": command.get("gid"),
        "deadline": deadline,
        "traceparent": command.get("traceparent"),
    }


async def join_and_act(tx: Any, command: Json, actions: Actions) -> None:
    for join in command["joins"]:
        db = sessions(join["database"])()
        actions.sessions[join["resource"]] = await done(tx.join(join["resource"], db))
        await stop(command, f"joined:{join['resource']}")
        await execute(db, join["sql"], command.get("swallow", False))
    for branch in command.get("branches", []):
        await done(tx.add(branch))
    await actions.run(command)


async def session(hf: Any, command: Json) -> Json:
    options = block_options(command) | {"isolation": command.get("isolation")}
    if command.get("declare"):
        options["sessions"] = [join["resource"] for join in command["joins"]]
    if "attempts" in command:
        return await retried(hf, command, options)
    tx = hf.transaction(**options)
    actions = Actions(tx, command)
    work = functools.partial(join_and_act, tx, command, actions)
    if not command.get("cancel"):
        return await run_block(tx, command, work) | actions.report
    # As in FastAPI: every further `await` in the scope is cancelled too.
    with anyio.CancelScope() if IS_ASYNC else contextlib.nullcontext() as scope:
        CANCEL_SCOPES[:] = [scope]
        await run_block(tx, command, work)
    return {"cancelled": True}


async def retried(hf: Any, command: Json, options: Json) -> Json:
    runs: list[tuple[Any, Actions]] = []

    async def work(tx: Any) -> None:
        runs.append((tx, Actions(tx, command)))
        await run_work(command, lambda: join_and_act(tx, command, runs[-1][1]))

    try:
        await done(hf.retry(work=callback(work), attempts=command["attempts"], **options))
        told = outcome_of(runs[-1][0].result)
    except (handfast.Aborted, handfast.AlreadyCommitted, handfast.Unknown) as end:
        told = outcome_of(end)
    except OwnError, sqlalchemy.exc.DBAPIError, RuntimeError:
        told = {"outcome": runs[-1][0].outcome, "gid": runs[-1][0].gid}
    return told | {"ran": bool(runs), "runs": len(runs)} | (runs[-1][1].report if runs else {})


async def snapshot(hf: Any, command: Json) -> Json:
    return {"results": (await done(hf.submit(command["branches"], isolation="snapshot"))).results}


async def cut(hf: Any, command: Json) -> Json:
    resources, values = [join["resource"] for join in command["joins"]], []
    async with (
        contextlib.AsyncExitStack() as stack,
        entered(hf.snapshot([*resources, "events"])) as taken,
    ):
        await stop(command, "taken")
        for join in command["joins"]:
            db = await stack.enter_async_context(entered(sessions(join["database"])()))
            await done(taken.join(join["resource"], db))
            values += [await done(db.scalar(sqlalchemy.text(text))) for text in join["sql"]]
        if command.get("fail"):
            raise OwnError
        return {"values": values, "position": taken.position()}


async def outbox(hf: Any, command: Json) -> Json:
    async def work() -> None:
        await done(block.deliver(command["resource"], command["type"], command["data"]))
        await execute(db, command["sql"])
        await actions.run(command)

    await install(barrier, command["database"])
    ask = command["ask"]["resource"], command["ask"]["call"]
    async with entered(sessions(command["database"])()) as db:
        block = hf.outbox(db, ask=ask, **block_options(command))
        actions = Actions(block, command)
        actions.sessions[None] = db
        return await run_block(block, command, work) | actions.report


async def lock(hf: Any, command: Json) -> Json:
    await install(fence, command["database"])
    times = {"ttl": command["ttl_ms"] / 1000, "wait": command["wait_ms"] / 1000}
    held = hf.lock(command["name"], **times, **({"cancel": False} if IS_ASYNC else {}))
    wrote = False
    with contextlib.suppress(handfast.LockLost, fence.FencedOff):
        async with entered(held):
            await stop(command, "held")
            if command.get("until_lost"):
                await done(held.lost.wait())
            async with entered(sessions(command["database"]).begin()) as db:
                await done((fence.guard_async if IS_ASYNC else fence.guard)(held, db))
                await execute(db, command["sql"])
            wrote = True
    return {"token": held.token, "lost": held.lost.is_set(), "wrote": wrote}


async def append(hf: Any, command: Json) -> Json:
    events = [handfast.NewEvent(command["stream"], **event) for event in command["events"]]
    await done(hf.events.append(*events))
    return {"appended": True}


async def follow(hf: Any, command: Json) -> Json:
    events, data = hf.events.follow(stream=command["stream"]), []
    while len(data) < command["count"]:
        data.append((await anext(events) if IS_ASYNC else next(events)).data)
        await stop(command, "event")
    return {"data": data}


async def consume(hf: Any, command: Json) -> Json:
    failed, handled, enough = set(), {}, threading.Event()

    async def handle(event: handfast.Event) -> None:
        if command.get("fail_once") and event.position not in failed:
            failed.add(event.position)
            raise OwnError
        handled[event.position] = event.data
        if len(handled) == command["count"]:
            enough.set()

    await done(hf.group(command["group"]).run(callback(handle), stop=enough))
    return {"data": list(handled.values())}


async def project(hf: Any, command: Json) -> Json:
    async def apply(event: handfast.Event, db: Any) -> None:
        await execute(db, [event.data["sql"]])
        await stop(command, "applied")

    events = hf.events.follow(stream=command["stream"])
    while (await anext(events) if IS_ASYNC else next(events)).data["n"] != command["until"]:
        pass
    kind = handfast.AsyncReadModel if IS_ASYNC else handfast.ReadModel
    source = sessions(command["database"])
    model = kind(hf, command["name"], source, callback(apply), stream=command["stream"])
    await done(model.catch_up())
    return {"done": True}


def step_in(database: str) -> Callable[..., Any]:
    async def step(call: handfast.Call, db: Any) -> Any:
        body = call.json or {}
        await execute(db, body.get("sql", []), body.get("swallow", False))
        await commit_alone(database, body.get("pool_sql", []), body)
        if body.get("refuse"):
            raise handfast.Refused({"refused": True})
        if body.get("fail"):
            raise python_sagas.error_of(body)
        return body.get("output")

    return step


async def accept(call: handfast.Call, db: Any) -> Any:
    JOBS[call.gid] = call.dumps()
    return handfast.LATER


async def keyed(hf: Any, source: Any, data: bytes) -> Json:
    body = json.loads(data)
    async with entered(source.begin()) as db:
        await execute(db, body["sql"])
    if "lock" in body:
        async with entered(hf.lock(body["lock"], wait=0)):
            pass
    return {"nonce": uuid.uuid4().hex}


def key_options(command: Json, header_of: Callable[[Any, str], str | None]) -> Json:
    keys = command.get("keys", {"caller": ["nobody"]})
    options = {"caller": keys.get("caller")}
    if "user" in keys:
        options["user"] = lambda request: header_of(request, keys["user"])
    if "if_unknown" in keys:
        rule = Rule(route="POST /keyed", if_unknown=keys["if_unknown"], caller=keys.get("caller"))
        options["rules"] = [rule]
    return options


async def joined(tx: Any, body: Json, headers: Any) -> tuple[Any, int]:
    """The body of the response is JSON, or with `streamed` an iterator."""
    actions = Actions(tx, body)
    await run_work(body, lambda: join_and_act(tx, body, actions))
    report = {"raised": [], "traceparent": headers.get("traceparent")} | actions.report

    async def rest() -> str:
        await actions.run(body, "streamed")
        return json.dumps(report)

    def stream() -> Iterator[str]:
        yield " "
        yield run_blocking(rest())

    async def stream_async() -> AsyncIterator[str]:
        yield " "
        yield await rest()

    sent = report if "streamed" not in body else stream_async() if IS_ASYNC else stream()
    return sent, body.get("status", 200)


def serve_flask(hf: Any, command: Json) -> int:
    import flask

    from handfast.flask import Steps, joins

    source, step = sessions(command["database"]), step_in(command["database"])
    app, steps = flask.Flask("conformance"), Steps(source, secret=command["secret"].encode())
    for name in ("do", "undo"):
        app.post(f"/{name}", endpoint=name)(steps.handler(callback(step)))
    app.get("/ask")(steps.ask)
    app.post("/later", endpoint="later")(steps.handler(callback(accept)))

    @app.post("/jobs/<gid>")
    def _(gid: str) -> str:
        return steps.finish(hf, handfast.Call.loads(JOBS[gid]), callback(step)).state

    @app.route("/joined", methods=["GET", "POST"])
    @joins(hf)
    def called(tx: handfast.Joined) -> tuple[Any, int]:
        return run_blocking(joined(tx, flask.request.json, flask.request.headers))

    app.post("/keyed")(lambda: (run_blocking(keyed(hf, source, flask.request.get_data())), 201))
    options = key_options(command, lambda environ, name: flask.Request(environ).headers.get(name))
    return listen(WsgiMiddleware(app, hf, "conformance", **options))


def serve_fastapi(hf: Any, command: Json) -> int:
    import fastapi

    from handfast.fastapi import Steps, joins

    source, step = sessions(command["database"]), step_in(command["database"])
    app, steps = fastapi.FastAPI(), Steps(source, secret=command["secret"].encode())
    for name in ("do", "undo"):
        app.post(f"/{name}")(steps.handler(step))
    app.get("/ask")(steps.ask)
    app.post("/later")(steps.handler(accept))

    @app.post("/jobs/{gid}")
    async def job(gid: str) -> str:
        return (await steps.finish_async(hf, handfast.Call.loads(JOBS[gid]), step)).state

    @app.api_route("/joined", methods=["GET", "POST"])
    @joins(hf)
    async def called(tx: handfast.AsyncJoined, request: fastapi.Request) -> fastapi.Response:
        body, status = await joined(tx, await request.json(), request.headers)
        if isinstance(body, dict):
            return fastapi.responses.JSONResponse(body, status)
        return fastapi.responses.StreamingResponse(body, status)

    @app.post("/keyed", status_code=201)
    async def _(request: fastapi.Request) -> Json:
        return await keyed(hf, source, await request.body())

    options = key_options(command, lambda scope, name: fastapi.Request(scope).headers.get(name))
    return listen(AsgiMiddleware(app, hf, "conformance", **options))


async def serve(hf: Any, command: Json) -> Json:
    await install(barrier, command["database"])
    serve_in = serve_fastapi if IS_ASYNC else serve_flask
    return {"port": serve_in(hf, command)}


async def apply_flow(hf: Any, command: Json) -> Json:
    return await done(hf.flows.apply(command["definition"], start=command.get("start")))


async def flows(hf: Any, _: Json) -> Json:
    return {"flows": await done(hf.flows.list())}


async def flow(hf: Any, command: Json) -> Json:
    return await done(hf.flows.get(command["name"]))


async def flow_runs(hf: Any, command: Json) -> Json:
    runs = hf.flows.runs(command["name"], state=command.get("state"), page_size=command["count"])
    return {"runs": [run async for run in runs] if IS_ASYNC else list(runs)}


async def flow_run(hf: Any, command: Json) -> Json:
    return await done(hf.flows.get_run(command["name"], command["correlationid"]))


async def delete_flow(hf: Any, command: Json) -> Json:
    await done(hf.flows.delete(command["name"]))
    return {"deleted": True}


CANCEL_SCOPES: list[Any] = []
JOBS: dict[str, str] = {}
# The client's option for each field of a command.
OPTIONS = {"literal": "literal_strings"} | {it: it for it in ("start_without_node", "fail_fast")}
OPS = [submit, saga, session, outbox, lock, append, follow, consume, project, serve]
OPS += [start, wait, signal, cancel, cancel_run, snapshot, cut]
OPS += [apply_flow, flows, flow, flow_runs, flow_run, delete_flow]
OPS += [*python_sagas.OPS, *python_history.OPS]

# What the libraries import at the first request or connection.
LATE_IMPORTS = ["httpcore", "sqlalchemy.dialects.mysql", "sqlalchemy.dialects.postgresql"]
LATE_IMPORTS += ["aiomysql", "asyncpg"] if IS_ASYNC else ["psycopg", "pymysql"]


async def main() -> None:
    ops = {op.__name__: op for op in OPS}
    while line := await read_line():
        command = json.loads(line)
        try:
            file = Path(command["token_file"]) if "token_file" in command else None
            options = {name: command[field] for field, name in OPTIONS.items() if field in command}
            hf = client(command.get("timeout_ms", 10_000), file, **options)
            say(await ops[command["op"]](hf, command))
        except (handfast.Aborted, handfast.Unknown) as end:
            say(outcome_of(end))
        except handfast.ProblemError as error:
            say({"error": error.code})
        except handfast.Unreachable as error:
            say({"error": "other", "message": repr(error), "unreachable": True})
        except Exception as error:
            code = python_history.ERRORS.get(type(error))
            say({"error": code} if code else {"error": "other", "message": repr(error)})
    # Servers and pools need no orderly end.
    os._exit(0)


if __name__ == "__main__":
    # PyMySQL would load all root certificates for each connection, although it checks none.
    os.environ["SSL_CERT_FILE"] = os.devnull
    if "forks" in sys.argv[1:]:
        for name in LATE_IMPORTS:
            importlib.import_module(name)
        python_forks.become_a_copy()
    (asyncio.run if IS_ASYNC else run_blocking)(main())
