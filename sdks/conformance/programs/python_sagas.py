"""The commands for sagas in code."""

import asyncio
import contextlib
import ctypes
import dataclasses
import inspect
import os
from decimal import Decimal
from typing import Any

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
    http,
    install,
    listen,
    sessions,
    stop,
)

import handfast
from handfast import barrier, json
from handfast.template import map_strings

NOT_OK = {"ok": False}
WORKERS: list[Any] = []


@dataclasses.dataclass
class Order:
    note: str
    count: int
    price: Decimal
    lines: list[str]


def error_of(told: Json) -> Exception:
    """With a `status`, an error to which the web framework would respond with it."""
    if "status" not in told:
        return OwnError()
    if IS_ASYNC:
        from fastapi import HTTPException

        return HTTPException(told["status"])
    from werkzeug.exceptions import default_exceptions

    return default_exceptions[told["status"]]()


async def hang(url: str) -> None:
    if not IS_ASYNC:
        http().get(url)
        return
    request = asyncio.create_task(http().get(url))
    while not request.done():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait([request])


async def fall_sick(told: Json) -> None:
    if "block_ms" in told:
        # A call through `PyDLL` keeps the GIL.
        ctypes.PyDLL(None).poll(None, 0, told["block_ms"])
    if "hang" in told:
        await hang(told["hang"])
    if told.get("exit"):
        os._exit(1)
    if "await_run" in told:
        run = await done(client(60_000).get_run(told["await_run"]))
        await done(run.wait())
    if "start_child" in told:
        child = told["start_child"]
        await done(client(60_000).start_saga(child["saga"], None, child["gid"]))


def function(command: Json, place: Json, branch: Json) -> Any:
    """A function whose parameters are those that this branch needs."""

    hook, needs = command.get("hook", ""), branch.get("needs", [])

    async def work(given: Json) -> Any:
        db, input = given.pop("db", None), given["input"]
        given["input"] = vars(input) | {"price": str(input.price)}
        given["outputs"] = {name: given.pop(name) for name in needs}
        told = json.loads((await done(http().post(hook, content=json.dumps(place | given)))).text)
        for statement in told.get("sql", []):
            with contextlib.suppress(*[Exception] * told.get("swallow", False)):
                await execute(db, [statement])
        if "end" in told:
            with contextlib.suppress(Exception):
                await done(getattr(db, told["end"])())
        await commit_alone(command["database"], told.get("pool_sql", []), told)
        await fall_sick(told)
        if "pause" in told:
            await done(http().get(told["pause"]))
        if "retry_later_ms" in told:
            raise handfast.RetryLater(told["retry_later_ms"] / 1000)
        if "refuse" in told:
            raise handfast.Refused(told["refuse"])
        if told.get("fail"):
            raise error_of(told)
        if told.get("bad_output"):
            return object()
        return handfast.LATER if told.get("later") else told.get("output")

    async def awaited(**given: Any) -> Any:
        return await work(given)

    names = ["input", "gid", "key", *needs]
    names += ["db"] * (branch["function"] != "external")
    names += ["item", "index"] * ("for_each" in branch)
    names += ["output"] * (place["call"] == "undo" and branch["function"] != "wait")
    names += ["reason"] * (branch["function"] == "after_abort")
    result = awaited if IS_ASYNC else lambda **given: callback(work)(given)
    parameters = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in names]
    vars(result)["__signature__"] = inspect.Signature(parameters)
    return result


def as_template(text: Any) -> Any:
    return handfast.Template(text) if "{{" in text else text


def declare(command: Json, declared: Json) -> handfast.Saga:
    names = ("version", "edition", "deadline_ms", "on_exhausted")
    fields = {name: declared.get(name) for name in names}
    if not declared.get("in_workers"):
        fields |= {"resource": "service", "prefix": command["prefix"]}
    if "queue" in declared:
        fields["queue"] = map_strings(declared["queue"], as_template)
    saga = handfast.Saga(declared["name"], input=Order, **fields)
    for branch in declared["branches"]:
        options = {"only_if" if name == "if" else name: value for name, value in branch.items()}
        if "function" in branch:
            options = {k: v for k, v in options.items() if k not in ("function", "needs", "undo")}
            place = {"version": saga.version, "step": branch["name"]}
            decorate = getattr(saga, branch["function"])(**options)
            step = decorate(function(command, place | {"call": "do"}, branch))
            if branch.get("undo"):
                step.undo(function(command, place | {"call": "undo"}, branch))
        elif options.pop("kind", None) == "wait":
            has_undo = options.pop("undo", False)
            wait = saga.wait(**options)
            if has_undo:
                place = {"version": saga.version, "step": wait.name, "call": "undo"}
                wait.undo(function(command, place, {"function": "wait", "needs": [wait.name]}))
        else:
            saga.add(map_strings(branch, as_template))
    return saga


def mounted(command: Json) -> tuple[Any, Any]:
    if IS_ASYNC:
        from fastapi import FastAPI, HTTPException
        from fastapi.responses import JSONResponse

        from handfast.fastapi import Steps

        app: Any = FastAPI()
        for kind in (Exception, OwnError, HTTPException):
            app.add_exception_handler(
                kind, lambda _, error: JSONResponse(NOT_OK, getattr(error, "status_code", 200))
            )
    else:
        from flask import Flask

        from handfast.flask import Steps

        app = Flask("conformance")
        app.register_error_handler(Exception, lambda error: (NOT_OK, getattr(error, "code", 200)))
    steps = Steps(sessions(command["database"]), secret=command.get("secret", False))
    steps.mount(app, *(declare(command, saga) for saga in command["sagas"]))
    return app, steps


async def code_definition(_: Any, command: Json) -> Json:
    return {"definition": declare(command, command["sagas"][0]).definition()}


async def code_serve(_: Any, command: Json) -> Json:
    await install(barrier, command["database"])
    return {"port": listen(mounted(command)[0])}


async def code_register(hf: Any, command: Json) -> Json:
    _, steps = mounted(command)
    hf = client(10_000, command["token"]) if "token" in command else hf
    try:
        newer = await done((steps.register_async if IS_ASYNC else steps.register)(hf))
    except handfast.MissingHandlers as error:
        return {"error": error.code, "missing": [runs._asdict() for runs in error.missing]}
    return {"newer": [runs._asdict() for runs in newer]}


async def code_start(hf: Any, command: Json) -> Json:
    saga = declare(command, command["sagas"][0])
    delay = command["delay_ms"] / 1000 if "delay_ms" in command else None
    run = await done(hf.start_saga(saga, command["input"], command["gid"], delay=delay))
    return {"started": run.gid}


async def code_with_commit(hf: Any, command: Json) -> Json:
    saga, runs = declare(command, command["sagas"][0]), []
    with contextlib.suppress(OwnError):
        async with entered(sessions(command["database"]).begin()) as db:
            outbox = hf.with_commit(db)
            for request in command["requests"]:
                gid, data = request.get("gid"), request.get("data")
                if request["do"] == "start":
                    runs.append(await done(outbox.start_saga(saga, request["input"], gid)))
                elif request["do"] == "signal":
                    await done(outbox.signal(gid, request["name"], data))
                elif request["do"] == "cancel":
                    await done(outbox.cancel(gid, reason=request["reason"]))
                else:
                    await done(outbox.deliver(request["resource"], request["type"], data, gid=gid))
            if command.get("fail"):
                raise OwnError
    if "wait_ms" not in command:
        return {"done": True}
    await stop(command, "ended")
    ended = await done(runs[-1].wait(command["wait_ms"] / 1000))
    return {"outcome": "committed", "gid": ended.gid, "outputs": ended.outputs}


async def code_run(hf: Any, command: Json) -> Json:
    saga = declare(command, command["sagas"][0])
    ended = await done(hf.run_saga(saga, command["input"], command.get("gid")))
    return {"outcome": "committed", "gid": ended.gid, "outputs": ended.outputs}


async def code_work(hf: Any, command: Json) -> Json:
    sagas = [declare(command, saga) for saga in command["sagas"]]
    database = sessions(command["database"])
    times = {"grace": "grace_ms", "remove_barrier_rows_after": "remove_rows_after_ms"}
    options = {name: command[field] / 1000 for name, field in times.items() if field in command}
    options["concurrency"] = command.get("concurrency")
    WORKERS.append(hf.worker(*sagas, database=database, **options))
    await done(WORKERS[-1].start())
    return {"working": True}


async def code_stop(_hf: Any, _command: Json) -> Json:
    await done(WORKERS.pop().stop())
    return {"working": False}


async def code_list(hf: Any, command: Json) -> Json:
    runs = hf.list_runs(saga=command["name"])
    lines = [line async for line in runs] if IS_ASYNC else list(runs)
    return {"gids": [line["gid"] for line in lines]}


async def code_erase(hf: Any, command: Json) -> Json:
    labels = None if "gid" in command else {"customer": command["name"]}
    erasure = await done(hf.erase(command.get("gid"), labels=labels, reason="on request"))
    return {"erased": erasure.erased, "unfinished": list(erasure.unfinished)}


OPS = [code_definition, code_serve, code_register, code_start, code_run, code_work, code_stop]
OPS += [code_with_commit, code_list, code_erase]
