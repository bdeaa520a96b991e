"""The commands for deciders, reads of the past, and read models with versions."""

import dataclasses
from datetime import UTC, datetime, timedelta
from typing import Any

from python_api import IS_ASYNC, Json, callback, done, sessions, stop
from python_api import execute as execute_sql

import handfast
from handfast.decider import IdTaken, Unreadable
from handfast.read_model import Replaced

ERRORS = {
    handfast.Refused: "refused",
    Unreadable: "unreadable",
    IdTaken: "id_taken",
    Replaced: "replaced",
}


@dataclasses.dataclass
class Changed:
    amount: int
    names: dict[str, str | None]


@dataclasses.dataclass
class Account:
    balance: int = 0
    names: list[str | None] = dataclasses.field(default_factory=list)

    def decide(self, command: Json) -> list[Changed]:
        if self.balance + command["amount"] < 0:
            raise handfast.Refused
        names = {command["subject"]: command["name"]} if "subject" in command else {}
        return [Changed(command["amount"], names)] if command["amount"] else []

    def evolve(self, event: Changed) -> None:
        self.balance += event.amount
        self.names += event.names.values()


def write_event(stream: str, event: Changed) -> handfast.NewEvent:
    personal = {subject: {"name": name} for subject, name in event.names.items()} or None
    return handfast.NewEvent(stream, "Changed", {"amount": event.amount}, personal=personal)


def read_event(event: handfast.Event) -> Changed:
    if event.type != "Changed":
        raise ValueError(event.type)
    names = {subject: one and one["name"] for subject, one in (event.personal or {}).items()}
    return Changed(event.data["amount"], names)


def accounts(hf: Any, command: Json) -> Any:
    snapshots = handfast.Snapshots(**command["snapshots"]) if "snapshots" in command else None
    kind = handfast.AsyncRepository if IS_ASYNC else handfast.Repository
    return kind(hf, Account, snapshots=snapshots, write=write_event, read=read_event)


async def execute(hf: Any, command: Json) -> Json:
    commands = [(one["stream"], one) for one in command["commands"]]
    return vars(await done(accounts(hf, command).execute_all(command["id"], commands)))


async def load(hf: Any, command: Json) -> Json:
    as_of = {name: command.get(name) for name in ("version", "position")}
    if "at_ms" in command:
        epoch = datetime.fromtimestamp(0, UTC)
        as_of["at"] = epoch + timedelta(milliseconds=command["at_ms"])
    loaded = await done(accounts(hf, command).load(command["stream"], **as_of))
    return {"state": loaded.state, "version": loaded.version, "events_read": loaded.events_read}


async def take_snapshot(hf: Any, command: Json) -> Json:
    await done(accounts(hf, command).snapshot(command["stream"]))
    return {"done": True}


async def discard_snapshot(hf: Any, command: Json) -> Json:
    await done(accounts(hf, command).discard_snapshot(command["stream"]))
    return {"done": True}


async def decide(hf: Any, command: Json) -> Json:
    loaded = await done(accounts(hf, command).load(command["command"]["stream"]))
    await stop(command, "loaded")
    branches = [*command["branches"], loaded.branch("decided", command["command"])]
    committed = await done(hf.submit(branches, command["gid"]))
    return {"outcome": "committed", "gid": committed.gid, "outputs": committed.outputs}


async def read(hf: Any, command: Json) -> Json:
    names = command.keys() & {"stream", "since_ms", "until_ms", "correlationid"}
    method = hf.events.read_stream if "stream" in command else hf.events.read
    events = method(**{name: command[name] for name in names})
    return {
        "data": [one.data async for one in events] if IS_ASYNC else [one.data for one in events]
    }


async def rebuild(hf: Any, command: Json) -> Json:
    name, version = command["name"], command["version"]

    async def create(db: Any) -> None:
        await execute_sql(db, [f"CREATE TABLE {name}__v{version} (n bigint)"])

    async def apply(event: handfast.Event, db: Any) -> None:
        n = event.data["n"] * version
        await execute_sql(db, [f"INSERT INTO {name}__v{version} VALUES ({n})"])
        await stop(command, "applied")

    kind = handfast.AsyncReadModel if IS_ASYNC else handfast.ReadModel
    options = {"version": version, "tables": [name], "create": callback(create)}
    source = sessions(command["database"])
    await done(
        kind(hf, name, source, callback(apply), stream=command["stream"], **options).catch_up()
    )
    return {"done": True}


OPS = [execute, load, take_snapshot, discard_snapshot, decide, read, rebuild]
