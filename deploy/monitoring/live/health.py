"""Causes faults, and checks that `status`, the overview, the alerts and the dashboard agree."""

import json
import re
from typing import Any

from prometheus import Prometheus
from servers import MONITORING, Servers, call, until_none
from work import ADD, FLOW, STEP, Work

DOCS = MONITORING / "../../docs"
# The manual's table: the verdict and the alerts of each kind of concern.
ROWS = re.findall(
    r"^\| (\S+) \| .* \| (.*) \| (`Handfast.*) \|$",
    (DOCS / "reference/overview.md").read_text(),
    re.MULTILINE,
)
ALERTS = {kind.strip("`"): set(re.findall(r"Handfast\w+", alerts)) for kind, _, alerts in ROWS}


def table_problems(prometheus: Prometheus) -> list[str]:
    """Each kind of the API has a row, and the row's alerts read that kind."""
    schemas = json.loads((DOCS / "openapi.json").read_text())["components"]["schemas"]
    queries = {rule["name"]: rule["query"] for rule in prometheus.rules()}
    named = {name for _, _, alerts in ROWS for name in re.findall(r"Handfast\w+", alerts)}
    problems = [f"the manual names {name}, which is no rule" for name in named - set(queries)]
    # Every node counts its own responses, so that rule reads another metric.
    for kind in set(schemas["ConcernKind"]["enum"]) - {"failing_requests"}:
        rules = [queries.get(name, "") for name in ALERTS.get(kind, ())]
        if not any(re.search(rf'kind=~?"[\w|]*\b{kind}\b', query) for query in rules):
            problems.append(f"{kind}: the manual names no alert that reads it")
    return problems


class Health:
    """Begins when the first owner has stopped."""

    def __init__(
        self, servers: Servers, prometheus: Prometheus, work: Work, dashboard: Any
    ) -> None:
        self.servers, self.prometheus, self.work = servers, prometheus, work
        self.panels = {panel["title"]: panel for panel in dashboard["panels"]}

    def check(self) -> None:
        servers = self.servers
        servers.processes["owner"].wait()
        servers.start_node("owner", "cluster.toml", servers.owner)
        self.work.send("POST", "cluster:spread", {})
        until_none(self.unequal_shares)
        # First, because they count only after 10 s.
        self.work.transaction("doubt", ADD, hold=True, timeout_ms=300_000)
        function = STEP | {"kind": "deliver", "resource": "workers", "do": "RUN /mail/2/send"}
        self.work.send("POST", "transactions", {"gid": "unserved", "branches": [function]})
        self.cause_faults()
        self.restore()
        lines = ["STUCK at shop: 30", "group mail, with a lag of 5000", "runs of saga pay: 4"]
        lines += ["NO WORKER has mail@2; calls waiting: 1"]
        kinds = {"stuck", "retrying", "down", "unknown_keys", "parked_keys", "overdue_runs"}
        kinds |= {"in_doubt", "failing_runs", "group_behind", "projection_failing"}
        until_none(lambda: self.disagreements(servers.standby, kinds, lines))
        until_none(self.wrong_numbers)
        lines = ["NOT ALL IS WELL", "runs of saga pay: 4", "3 committed, 4 aborted"]
        until_none(lambda: self.status_problems(servers.standby, "team", lines))
        lines = ["the node refuses new work", "group restored, with a lag of 2"]
        kinds = {"loss", "group_behind", "group_blocked"}
        until_none(lambda: self.disagreements(servers.single, kinds, lines))

    def unequal_shares(self) -> list[str]:
        nodes = self.work.send("GET", "cluster", None)["nodes"]
        blocks = [node["share"]["blocks"] for node in nodes if "share" in node]
        return [] if blocks == [128, 128] else [f"the shares have {blocks} blocks"]

    def cause_faults(self) -> None:
        send = self.work.send
        for gid, status in [*((f"stuck-{number}", 400) for number in range(30)), ("flaky", 503)]:
            retry = {"first_ms": 100, "cap_ms": 1000, "attempts": 1000}
            delivery = STEP | {"kind": "deliver", "do": f"PUT /{status}", "retry": retry}
            send("POST", "transactions", {"gid": gid, "branches": [delivery]})

        step = STEP | {"resource": "till", "undo": "PUT /undo", "retry": {"within_ms": 500}}
        step["on_exhausted"] = "abort"
        send("PUT", "sagas/pay", {"name": "pay", "version": 1, "branches": [step]})
        for number in range(7):
            if number == 3:
                self.servers.till.shutdown()
                self.servers.till.server_close()
            send("POST", "sagas/pay:run", {"gid": f"pay-{number}"}, may_fail=True)

        digest = {"fingerprint": {"body": "sha256:" + "a" * 64}}
        owner = send("POST", "keys/pay/k:begin", digest)["owner"]
        send("POST", "keys/pay/k:complete", {"owner": owner, "end": "unknown"})
        send("PUT", "projections/broken", {"version": 1, "position": 0, "error": "no table"})

        hasty = {"Asked": {"one_of": ["Paid"], "within_ms": 1}}
        send("PUT", "flows/hasty", FLOW | {"flow": "hasty", "start": "Asked", "expect": hasty})
        send("PUT", "groups/picky", {"types": ["Asked"], "retry": {"attempts": 1}})
        asked = {"stream": "ask", "type": "Asked", "metadata": {"correlationid": "ask"}}
        position = send("POST", "events:append", {"events": [asked]})["position"]
        lease = send("POST", "groups/picky:take", {"wait_ms": 10_000})["lease"]
        send("POST", "groups/picky:failed", {"lease": lease, "position": position, "reason": "no"})

        send("PUT", "groups/mail", {"from": "end"})
        for _ in range(10):
            send("POST", "events:append", {"events": [{"stream": "mail", "type": "Sent"}] * 500})

    def restore(self) -> None:
        """The single node, with a group that is 2 events behind."""
        servers = self.servers
        for path, method, body in (
            ("groups/restored", "PUT", {}),
            ("groups/taken", "PUT", {"types": ["Other"]}),
            ("events:append", "POST", {"events": [{"stream": "a", "type": "T"}] * 2}),
        ):
            self.work.send(method, path, body, address=servers.single)
        for words in (["backup", "copy"], ["restore", "copy", "--data-dir", "restored"]):
            code, output = servers.command(servers.single, "operator", *words)
            if code != 0:
                raise SystemExit(output)
        servers.processes["single"].terminate()
        servers.processes["single"].wait()
        # This subscription is blocked, because a group has its name.
        taken = ["resource=events", "from=in", "append=out"]
        flags = ["--data-dir=restored", *(f"--set=subscriptions.taken.{it}" for it in taken)]
        # This one is blocked, because nothing listens at its broker's address any more.
        cut = ["resource=bus", "from=in", "append=out"]
        flags += [f"--set=subscriptions.cut.{it}" for it in cut]
        flags += [f"--set=resources.bus.url=nats://{servers.till.address}"]
        servers.start_node("single", "single.toml", servers.single, *flags)

    def overview(self, address: str) -> Any:
        url = f"http://{address}/v1/overview"
        status, text = call("GET", url, token=self.servers.tokens["operator"])
        if status != 200:
            raise SystemExit(f"{url}: {status} {text}")
        return json.loads(text)

    def status_problems(self, address: str, token: str, lines: list[str]) -> list[str]:
        code, page = self.servers.command(address, token, "status")
        is_right = code == 1 and all(line in page for line in lines)
        return [] if is_right else [f"status exits with {code}, and must show {lines}:\n{page}"]

    def disagreements(self, address: str, kinds: set[str], lines: list[str]) -> list[str]:
        """The overview has these kinds; each of its concerns has one alert, and no other has."""
        concerns = self.overview(address)["concerns"]
        if missing := kinds - {concern["kind"] for concern in concerns}:
            return [f"the overview lacks {missing}: {concerns}"]
        names = ("kind", "resource", "group", "flow", "saga", "projection")
        shown = {tuple(it.get(name, "") for name in names) for it in concerns}
        shown = {it for it in shown if it[0] != "failing_requests"}
        is_single = address == self.servers.single
        alerted = [
            tuple(labels.get(name, "") for name in names)
            for labels in self.prometheus.alerts()
            if labels["alertname"] in ALERTS.get(labels.get("kind", ""), ())
            and (labels["instance"] == self.servers.single) == is_single
        ]
        if sorted(alerted) != sorted(shown):
            return [f"the overview has {sorted(shown)}, but the alerts have {sorted(alerted)}"]
        return self.status_problems(address, "operator", lines)

    def wrong_numbers(self) -> list[str]:
        """Both nodes have stuck transactions, and both see the branch in doubt."""
        counts = self.overview(self.servers.standby)["counts"]
        stuck = self.prometheus.results("handfast_transactions_stuck > 0")
        problems = [] if len(stuck) == 2 else [f"not both shares have stuck ones: {stuck}"]
        for title, wanted in (
            ("Stuck", 30),
            ("Unfinished", counts["committing"] + counts["held"]),
            # One of the cluster, which both of its nodes report, and the single node's broker.
            ("Resources down", 2),
            ("Prepared branches", 1),
        ):
            results = self.prometheus.results(self.panels[title]["targets"][0]["expr"])
            if sum(value for _, value in results) != wanted:
                problems.append(f"the panel {title} shows {results}, not {wanted}")
        return problems
