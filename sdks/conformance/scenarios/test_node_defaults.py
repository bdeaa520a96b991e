"""What the node alone does without any option. These scenarios need no program, and run once."""

import json
from decimal import Decimal

import httpx
import pytest
from harness import PATIENCE, eventually
from harness.application import HOUR_MS
from harness.node import Node
from harness.program import exact_json

DAY_MS = 24 * HOUR_MS


def call(name, **fields):
    step = {"name": name, "resource": "service", "kind": "step"}
    return step | {"do": f"POST /{name}", "undo": f"POST /undo-{name}"} | fields


def saga(name, *branches):
    return {"name": name, "version": 1, "deadline": "90d", "branches": branches}


def respond(service, path, *responses):
    """One response for each call to this path; the last one repeats."""
    left, rule = list(responses), service.rule

    def own(request):
        if request.path != path:
            return rule(request)
        return left.pop(0) if len(left) > 1 else left[0]

    service.rule = own


def paths(service, gid):
    return [request.path for request in service.of(gid)]


@pytest.fixture(scope="module")
def node(tmp_path_factory, ledger, any_service):
    """A node of its own, because skipped days would end the open runs of other scenarios."""
    resources = {"ledger": ledger.node_url, "service": f"service+{any_service.url}"}
    node = Node(tmp_path_factory.mktemp("node"), resources)
    yield node
    node.kill()


@pytest.fixture
def launch(node, service, name):
    """Stores a saga, and starts a run whose gid is its name."""

    def launch(*branches, **fields):
        node.store(saga(name, *branches))
        node.begin(name, name, **fields)

    return launch


def insert(name, columns="(name, amount)", amount="1", **options):
    statement = [f"INSERT INTO entry {columns} VALUES ('{name}', {amount})", [], options]
    step = {"name": "ship", "resource": "ledger", "kind": "step", "retry": {"attempts": 1}}
    return step | {"do": {"sql": [statement]}, "compensation": "none"}


BUGS = {
    "a renamed field": lambda _: call("ship", **{"if": "charge.is_paid"}),
    "a renamed column": lambda name: insert(name, "(name, cents)"),
    "a long list": lambda _: call("ship", for_each="charge.lines"),
}
VERDICTS = {
    "a refusal": lambda _: call("ship", do="POST /refuse"),
    "require": lambda _: {"name": "ship", "kind": "wait", "require": "size(charge.lines) == 0"},
    "rows": lambda name: insert(name, rows=2),
    "a constraint": lambda name: insert(name, amount="NULL"),
}


@pytest.fixture
def charge(service, ledger):
    ledger.let_node_add_entries()
    respond(service, "/charge", httpx.Response(200, json={"paid": True, "lines": [0] * 2001}))
    respond(service, "/refuse", httpx.Response(422, json={}))
    return call("charge")


@pytest.mark.parametrize("bug", BUGS)
def test_a_bug_refunds_nothing(launch, charge, node, service, name, bug):
    launch(charge, BUGS[bug](name))
    node.pauses_at(name, "ship")
    assert paths(service, name) == ["/charge"]


@pytest.mark.parametrize("bug", BUGS)
def test_a_bug_refunds_on_request(launch, charge, node, service, name, bug):
    launch(charge, BUGS[bug](name) | {"on_exhausted": "abort"})
    assert node.halted(name)["state"] == "aborted"
    assert paths(service, name) == ["/charge", "/undo-charge"]


@pytest.mark.parametrize("verdict", VERDICTS)
def test_a_verdict_refunds(launch, charge, node, service, ledger, name, verdict):
    launch(charge, VERDICTS[verdict](name))
    assert node.halted(name)["state"] == "aborted"
    assert (paths(service, name).count("/undo-charge"), ledger.entries(name)) == (1, [])


def test_a_step_that_a_later_one_can_abort_must_say_how_it_is_undone(node, name):
    charge = call("charge")
    del charge["undo"]
    refused = node.http.put(f"/v1/sagas/{name}", json=saga(name, charge, call("ship")))
    assert refused.is_client_error and "no_undo" in refused.text, refused.text
    node.store(saga(name, charge | {"compensation": "none"}, call("ship")))


MAIL = {"name": "mail", "resource": "service", "kind": "deliver", "do": "POST /mail"}


@pytest.mark.parametrize("mail", [MAIL, call("mail")], ids=["delivery", "step"])
def test_a_plain_202_is_not_sent_again(launch, node, service, name, mail):
    respond(service, "/mail", httpx.Response(202))
    launch(mail | {"retry": {"attempts": 3, "within": "5s", "first_ms": 10}})
    assert node.halted(name)["branches"][0]["state"] == "stuck"
    node.advance(HOUR_MS)
    assert paths(service, name) == ["/mail"]
    rule = {"name": "mail", "resource": "service", "responses": {"done": [202]}}
    node.command(name, "edit", branch=rule, reason="202 is a sent mail")
    assert node.ended(name)["state"] == "committed"


@pytest.mark.parametrize("kind", ["step", "deliver"])
def test_the_paused_item_of_a_list_is_resolved_after_a_kill(launch, node, service, name, kind):
    respond(service, "/mail/2", httpx.Response(202))
    mail = MAIL | {"kind": kind, "do": "POST /mail/{{item}}", "for_each": "input.to", "at_once": 1}
    if kind == "step":
        mail["compensation"] = "none"
    launch(mail, input={"to": [1, 2, 3]})
    assert node.halted(name)["branches"][0]["state"] == "stuck"
    node.kill()
    node.start()
    node.command(name, "resolve", branch="mail", outcome="committed", reason="it was sent")
    assert node.ended(name)["state"] == "committed"
    assert paths(service, name) == ["/mail/1", "/mail/2", "/mail/3"]


def test_an_abort_after_a_kill_undoes_the_items_beside_a_paused_one(launch, node, service, name):
    respond(service, "/hold/1", httpx.Response(202))
    respond(service, "/hold/2", httpx.Response(500))
    hold = call("hold", do="POST /hold/{{item}}", undo="POST /free/{{item}}")
    launch(hold | {"for_each": "input.lines", "at_once": 2}, input={"lines": [1, 2, 3]})
    node.pauses_at(name, "hold")
    node.kill()
    node.start()
    node.command(name, "resolve", branch="hold", outcome="aborted", reason="1 is not held")
    assert node.ended(name)["state"] == "aborted"
    assert [path for path in paths(service, name) if "free" in path] == ["/free/2"]


def test_a_stuck_undo_takes_a_corrected_output(launch, charge, node, service, name):
    respond(service, "/refund/true", httpx.Response(400))
    launch(charge | {"undo": "POST /refund/{{charge.paid}}"}, call("ship", do="POST /refuse"))
    assert node.halted(name)["branches"][0]["state"] == "stuck"
    corrected = {"branch": "charge", "outcome": "committed", "output": {"paid": "ch_1"}}
    node.command(name, "resolve", **corrected, reason="from the provider's page")
    assert (node.ended(name)["state"], paths(service, name)[-1]) == ("aborted", "/refund/ch_1")


def test_a_bulk_restart_takes_a_run_whose_deadline_ended_its_pause(launch, charge, node, name):
    launch(charge, BUGS["a renamed column"](name) | {"compensation": "easy"})
    node.pauses_at(name, "ship")
    node.advance(91 * DAY_MS)
    assert node.ended(name)["state"] == "aborted"
    node.command(name, "restart", only_without_cautions=True)
    node.pauses_at(f"{name}:try2", "ship")


def test_a_202_with_a_time_is_sent_again(launch, node, service, name):
    respond(
        service, "/mail", httpx.Response(202, headers={"Retry-After": "0"}), httpx.Response(200)
    )
    launch(MAIL)
    assert (node.halted(name)["state"], paths(service, name)) == ("committed", ["/mail"] * 2)


def test_an_amount_keeps_its_digits_and_its_repeat_matches(node, service, name):
    def pay(amount):
        body = exact_json({"gid": name, "input": {"amount": amount}})
        headers = {"Content-Type": "application/json"}
        return node.http.post(f"/v1/sagas/{name}:run", content=body, headers=headers).json()

    amount = Decimal("99999999999999.99")
    node.store(saga(name, call("pay", do={"call": "POST /pay", "body": "{{input}}"})))
    assert [pay(amount).get("outcome") for _ in range(2)] == ["committed"] * 2
    sent = [json.loads(one.body, parse_float=Decimal) for one in service.of(name)]
    assert sent == [{"amount": amount}]


def test_four_attempts_an_hour_apart_are_all_made(launch, node, service, name):
    respond(service, "/charge", *[httpx.Response(503)] * 3, httpx.Response(200))
    launch(call("charge", retry={"attempts": 4, "first": "1h", "cap": "1h"}))
    for made in (1, 2, 3):
        eventually(lambda made=made: len(service.of(name)) == made)
        node.hours_to_next_attempt(name)
        node.advance(HOUR_MS)
    assert (node.halted(name)["state"], len(service.of(name))) == ("committed", 4)


def test_a_restart_keeps_the_time_at_which_its_run_was_due(launch, node, service, name):
    launch(call("bill"), delay_ms=30 * DAY_MS)
    due_ms = node.show(name)["queued"]["delayed_until_ms"]
    node.advance(10 * DAY_MS)
    node.command(name, "abort")
    node.ended(name)
    node.command(name, "restart")
    second = f"{name}:try2"
    # The try is delayed by the rest of the time, so it is later by as long as the restart takes.
    late_ms = node.show(second)["queued"]["delayed_until_ms"] - due_ms
    assert 0 <= late_ms < PATIENCE * 1000
    node.advance(19 * DAY_MS)
    assert paths(service, second) == []
    node.advance(DAY_MS)
    assert (node.ended(second)["state"], paths(service, second)) == ("committed", ["/bill"])


def test_a_restarted_child_and_its_parent_charge_once(launch, node, service, name):
    def run_child(request):
        gid = request.headers["handfast-transaction"]
        body, headers = {"gid": f"pay-{gid.replace(':', '-')}"}, {"Handfast-Parent": gid}
        child = node.http.post(f"/v1/sagas/{name}-pay:run", json=body, headers=headers).json()
        return httpx.Response(200 if child.get("outcome") == "committed" else 422, json={})

    service.rule = lambda one: run_child(one) if one.path == "/pay" else service.forward(one)
    respond(service, "/check", httpx.Response(422, json={}), httpx.Response(200, json={}))
    node.store(saga(f"{name}-pay", call("check"), call("charge")))
    launch(call("pay"))
    assert node.ended(name)["state"] == "aborted"

    for gid in (f"pay-{name}", name):
        if node.http.post(f"/v1/transactions/{gid}:restart", json={}).is_success:
            assert node.ended(f"{gid}:try2")["state"] == "committed"
    assert [one.path for one in service.requests].count("/charge") == 1


class TestSubscriptions:
    @pytest.fixture
    def node(self, tmp_path, service):
        node = Node(tmp_path, {"service": f"service+{service.url}"})
        ship = call("ship", retry={"attempts": 1, "call_ms": PATIENCE * 1000})
        node.store(saga("ship", ship | {"do": "POST /ship/{{input.n}}"}))
        self.subscribe(node, "orders", 'start = "start"')
        yield node
        node.kill()

    def subscribe(self, node, name, more=""):
        node.restart_with(f'[subscriptions.{name}]\nresource = "events"\nrun = "ship"\n{more}')

    def append(self, node, stream, *numbers):
        events = [{"stream": stream, "type": "Placed", "data": {"n": n}} for n in numbers]
        node.http.post("/v1/events:append", json={"events": events}).raise_for_status()

    def shipped(self, service):
        return [int(one.path.rpartition("/")[2]) for one in service.requests]

    def test_a_paused_run_is_not_overtaken(self, node, service):
        respond(service, "/ship/1", httpx.Response(500), httpx.Response(200))
        self.append(node, "order-a", 1, 2)
        gid = eventually(lambda: service.requests)[0].headers["handfast-transaction"]
        node.pauses_at(gid, "ship")
        self.append(node, "order-b", 3)
        eventually(lambda: 3 in self.shipped(service))
        node.kill()
        node.start()
        self.append(node, "order-c", 4)
        eventually(lambda: 4 in self.shipped(service))
        node.command(gid, "retry")
        eventually(lambda: 2 in self.shipped(service))
        assert self.shipped(service) == [1, 3, 4, 1, 2]

    def test_the_deadline_of_a_paused_run_parks_its_message(self, node, service):
        respond(service, "/ship/1", httpx.Response(500), httpx.Response(200))
        self.append(node, "order-a", 1)
        gid = eventually(lambda: service.requests)[0].headers["handfast-transaction"]
        node.pauses_at(gid, "ship")
        node.advance(91 * DAY_MS)
        eventually(lambda: node.http.get("/v1/groups/orders").json().get("parked"))
        node.http.post("/v1/groups/orders:retry", json={}).raise_for_status()
        eventually(lambda: node.http.get(f"/v1/transactions/{gid}:try2").is_success)
        assert node.ended(f"{gid}:try2")["state"] == "committed"

    def test_a_renamed_subscription_runs_no_old_event(self, node, service):
        self.append(node, "order-a", 1)
        node.ended(eventually(lambda: service.requests)[0].headers["handfast-transaction"])
        self.subscribe(node, "purchases")
        eventually(lambda: node.http.get("/v1/groups/purchases").json().get("trouble"))
        self.subscribe(node, "purchases", 'start = "end"')
        # The end is where the events end when its group is made.
        eventually(lambda: node.http.get("/v1/groups").json()["groups"][1:])
        self.append(node, "order-a", 2)
        eventually(lambda: 2 in self.shipped(service))
        assert self.shipped(service) == [1, 2]
