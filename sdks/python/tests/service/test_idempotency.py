"""The same cases for WSGI and ASGI."""

import asyncio
import contextlib
import json
import random
import subprocess
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import httpx
import pytest

from handfast import AsyncHandfast, Handfast
from handfast._http import Request
from handfast.idempotency import AsgiMiddleware, Rule, WsgiMiddleware
from handfast.idempotency._fingerprint import fingerprint
from handfast.testing import Node, binary


@pytest.fixture(scope="module")
def node():
    with Node() as node:
        yield node


class Service:
    """`work(run)` returns the status and the parts of the body."""

    def __init__(self, kind, url, *rules, work=None, name=None, **options):
        self.kind, self.runs = kind, 0
        self.work = work or (lambda run: (201, [b"\xff", uuid.uuid4().bytes]))
        name = name or uuid.uuid4().hex
        options.setdefault("caller", ["authorization", "cookie"])
        if kind == "wsgi":
            self.app = WsgiMiddleware(self.wsgi, Handfast(url, timeout=0), name, rules, **options)
        else:
            self.app = AsgiMiddleware(
                self.asgi, AsyncHandfast(url, timeout=0), name, rules, **options
            )

    def wsgi(self, environ, start):
        self.runs += 1
        status, parts = self.work(environ.get("handfast.run"))
        start(f"{status} X", [("Set-Cookie", "a=b"), ("X-Order", "7")])
        yield from parts

    async def asgi(self, scope, receive, send):
        self.runs += 1
        status, parts = await asyncio.to_thread(self.work, scope.get("handfast.run"))
        headers = [(b"set-cookie", b"a=b"), (b"x-order", b"7")]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        for part in parts:
            await send({"type": "http.response.body", "body": part, "more_body": True})
        await send({"type": "http.response.body"})

    def send(self, method="POST", path="/pay", key="k", headers=(), **options):
        headers = {**({"idempotency-key": key} if key else {}), **dict(headers)}
        request = httpx.Request(method, f"http://127.0.0.1{path}", headers=headers, **options)
        if self.kind == "wsgi":
            return httpx.Client(transport=httpx.WSGITransport(self.app)).send(request)
        transport = httpx.ASGITransport(self.app, raise_app_exceptions=False)
        return asyncio.run(httpx.AsyncClient(transport=transport).send(request))


@pytest.fixture(params=["wsgi", "asgi"])
def kind(request):
    return request.param


def code(response):
    return response.status_code, response.json()["code"]


def user_in(environ_or_scope):
    headers = environ_or_scope.get("headers", [])
    return environ_or_scope.get("HTTP_USER") or dict(headers).get(b"user", b"").decode()


def test_only_the_user_tells_callers_apart_if_there_is_one(kind, node):
    service = Service(kind, node.url, Rule(caller_required=True, if_running="accept"), user=user_in)
    first = service.send(headers={"user": "ann", "authorization": "old"})
    for headers, runs in [
        ({"user": "ann", "authorization": "renewed", "cookie": "theme=dark"}, 1),
        ({"user": "ann"}, 1),
        ({"user": "bob", "authorization": "old"}, 2),
        ({"authorization": "ann"}, 3),
        ({"authorization": "old"}, 4),
        ({"authorization": "old"}, 4),
    ]:
        assert (service.send(headers=headers).status_code, service.runs) == (201, runs)
    polled = service.send("GET", "/.handfast/keys/k/POST/pay", headers={"user": "ann"})
    assert polled.content == first.content


def test_one_warning_if_a_request_succeeds_whose_user_was_not_found(kind, node, caplog):
    token = {"authorization": "token"}
    Service(kind, node.url).send(headers=token)
    Service(kind, node.url, work=lambda run: (401, []), user=user_in).send(headers=token)
    service = Service(kind, node.url, user=user_in)
    service.send()
    service.send(headers={"user": "ann", **token})
    assert "`user` must authenticate" not in caplog.text
    service.send(key="a", headers=token)
    service.send(key="b", headers=token)
    assert caplog.text.count("`user` must authenticate") == 1


def test_a_user_that_is_no_id_runs_nothing(node):
    service = Service("wsgi", node.url, user=lambda environ: object())
    with pytest.raises(TypeError, match="return the user's id"):
        service.send()
    assert service.runs == 0


def test_an_exempt_route_passes_untouched(kind, node):
    service = Service(kind, node.url, Rule(key_required=True), exempt=["POST /login"])
    logins = [service.send(path="/login", key=key) for key in ("k", "k", None)]
    assert [one.headers.get("set-cookie") for one in logins] == ["a=b"] * 3
    assert code(service.send(key=None)) == (400, "key_missing")
    for wrong in ("POST /login", [""], ["login"]):
        with pytest.raises(ValueError, match="route"):
            Service(kind, node.url, exempt=wrong)


def test_a_response_is_repeated_without_its_secrets(kind, node):
    service = Service(kind, node.url)
    first, again = service.send(json={"a": 1, "b": 2}), service.send(json={"b": 2.0, "a": 1})
    assert (again.status_code, again.content, service.runs) == (201, first.content, 1)
    assert (again.headers["idempotency-replayed"], again.headers["x-order"]) == ("true", "7")
    assert "set-cookie" in first.headers and "set-cookie" not in again.headers
    assert service.send(json={"a": 2}).json()["differs"] == ["body"]
    service.send(json={"a": 2}, headers={"authorization": "Bearer other"})
    service.send(key=None), service.send("GET")
    assert service.runs == 4


def test_a_joined_response_is_repeated_only_for_its_own_call(kind, node):
    service, ticket = Service(kind, node.url), {"handfast-join": "t/5ec2e7/call1"}
    assert [service.send(headers=ticket).status_code for _ in range(2)] == [201, 201]
    for other in ({"handfast-join": "t:try2/7e2ce5/call1"}, {}):
        assert service.send(headers=other).json()["differs"] == ["header handfast-join"]
    assert service.runs == 1


def test_rules_refuse_requests(kind, node):
    rule = Rule(
        route="POST /pay/{id}", key_required=True, caller_required=True, request_bytes_max=3
    )
    service = Service(kind, node.url, rule)
    assert code(service.send(path="/P%61y/7/", key=None)) == (400, "key_missing")
    assert code(service.send(path="/pay/7", key="a b")) == (400, "key_invalid")
    assert code(service.send(path="/pay/7")) == (400, "caller_missing")
    assert code(service.send(path="/pay/7", content=b"1234")) == (413, "body_too_long")
    assert service.runs == 0
    for fields in [{"route": "PSOT /a"}, {"route": "/a/<id>"}, {"caller": "a"}, {"fields": ["a"]}]:
        with pytest.raises(ValueError, match=f"`{next(iter(fields))}` is wrong"):
            Rule(**fields)
    with pytest.raises(ValueError, match="never applies"):
        Service(kind, node.url, Rule(route="/{*all}"), rule)


@pytest.mark.parametrize(("status", "runs"), [(402, 1), (500, 1), (429, 2)])
def test_only_some_errors_free_the_key(kind, node, status, runs):
    service = Service(kind, node.url, work=lambda run: (status, []))
    assert [service.send().status_code for _ in range(2)] == [status] * 2
    assert service.runs == runs


def test_a_request_that_broke_off_is_unknown(kind, node):
    service = Service(kind, node.url, work=lambda run: 1 / 0)
    assert [code(service.send()) for _ in range(2)] == [(500, "key_unknown")] * 2
    assert service.runs == 1


def test_a_request_that_raises_can_free_its_key(kind, node):
    def work(run):
        run.end = "retry"
        raise KeyError

    service = Service(kind, node.url, work=work)
    for _ in range(2):
        # The error goes on to the server, which responds with 500.
        with contextlib.suppress(KeyError):
            assert service.send().status_code == 500
    assert service.runs == 2


def test_a_new_run_skips_recorded_steps(node):
    keys = []

    def work(run):
        charge = run.step("charge", lambda key: keys.append(key) or key)
        return 200 // (run.attempt - 1), [charge.encode()]

    service = Service("wsgi", node.url, Rule(if_unknown="run"), work=work)
    assert code(service.send()) == (500, "key_unknown")
    assert [service.send().text] == keys


@pytest.mark.parametrize("value", [{"wei": 2**70 + 1}, [Decimal(1) / 3], {"handfast.json": "1"}])
def test_a_step_with_a_long_number_runs_once_and_keeps_all_digits(node, value):
    keys, results = [], []

    def work(run):
        run.end = "retry"
        results.append(run.step("charge", lambda key: keys.append(key) or value))
        return 503, [b""]

    service = Service("wsgi", node.url, work=work)
    assert [service.send().status_code for _ in range(2)] == [503, 503]
    assert (len(keys), results) == (1, [value, value])


def test_a_step_reports_a_result_that_a_new_run_would_get_changed(node, caplog):
    def work(run):
        run.step("plain", lambda key: {"a": [1, 0.1, None, ("b", True)]})
        assert "resumed request" not in caplog.text
        for name, value in [("keys", {7: "a"}), ("id", [uuid.uuid4()])]:
            assert run.step(name, lambda key, value=value: value) is value
            assert f"`{name}` is not plain JSON" in caplog.text
        return 200, [b""]

    assert Service("wsgi", node.url, work=work).send().status_code == 200


def test_a_large_response_is_sent_and_not_stored(kind, node):
    parts = [b"abc", b"def", b"ghi"]
    service = Service(kind, node.url, Rule(response_bytes_max=4), work=lambda run: (200, parts))
    first = service.send()
    assert (first.content, first.headers["idempotency-stored"]) == (b"abcdefghi", "false")
    assert (code(service.send()), service.runs) == ((410, "answer_omitted"), 1)


def test_a_running_request_keeps_its_lease_and_can_be_polled(kind, node):
    begun, go_on = threading.Event(), threading.Event()

    def work(run):
        begun.set()
        go_on.wait(30)
        return 200, [b"done"]

    rule = Rule(if_running="accept", wait_ms=2000, lease_ms=1500)
    service = Service(kind, node.url, rule, work=work)
    with ThreadPoolExecutor(1) as thread:
        first = thread.submit(service.send)
        begun.wait(30)
        second = service.send()
        go_on.set()
    assert (first.result().text, second.status_code) == ("done", 202)
    assert (service.send("GET", second.headers["location"]).text, service.runs) == ("done", 1)


def test_without_the_node_nothing_runs_and_no_response_is_lost(kind, handfast_node):
    def work(run):
        handfast_node.kill()
        return 200, [b"done"]

    rule = Rule(route="/anyway", run_without_store=True)
    service = Service(kind, handfast_node.url, rule, work=work)
    for response in (service.send(), service.send(path="/anyway")):
        assert (response.text, response.headers["idempotency-stored"]) == ("done", "false")
    assert (code(service.send(key="other")), service.runs) == ((503, "keys_away"), 2)


def test_json_is_compared_by_its_exact_value():
    def digest(text, **rule):
        request = Request("POST", "/", [("content-type", "application/json")], text.encode())
        return fingerprint(Rule(**rule), request)

    chance = random.Random(1)
    for _ in range(500):
        number, zeros = chance.randint(1, 10**30), chance.randint(1, 5)
        assert digest(f"{number}") == digest(f"{number}{'0' * zeros}.0e-{zeros}")
        assert digest(f"{number}") not in (digest(f"{number + 1}"), digest(f'"{number}e0"'))
    assert digest('{"a":1,"a":2}') != digest('{"a":2,"a":1}')
    assert digest('{"a":1,"b":1}', fields=["/a"]) == digest('{"a":1,"b":2}', fields=["/a"])
    assert digest('{"b":1}', fields=["/a"]) != digest('{"b":2}', fields=["/a"])
    for odd in ["NaN", '"\\ud83d"', "[" * 9999, "1e99999999999999999999"]:
        assert digest(odd) != digest(odd + " ")


def test_the_rust_layer_takes_the_same_requests_for_the_same(node, tmp_path):
    """The proxy repeats what the middleware has stored, so it never calls its upstream."""
    service = Service("wsgi", node.url, name="shared")
    form = b"--B\r\nContent-Disposition: form-data; name=a\r\n\r\n1\r\n--B--\r\n"
    requests = [
        ("application/json", '{"é":[1.50,-0,1e3,true,null,{}],"a":"\\n","a":9007199254740993}'),
        ("text/plain", "plain"),
        ("multipart/form-data; boundary=B", form),
    ]
    command = [binary(), "proxy", "--upstream", node.url, "--server", node.url, "--scope", "shared"]
    command += ["--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--json"]
    command += ["--caller", "authorization,cookie"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, cwd=tmp_path, text=True, **pipes) as proxy:
        try:
            line = next(line for line in proxy.stdout if "listens" in line)
            url = "http://" + json.loads(line)["address"]
            for key, (content_type, body) in enumerate(requests):
                headers = {"content-type": content_type, "idempotency-key": f"a/{key}"}
                headers |= {"authorization": "Bearer x", "cookie": "b=2; a=1"}
                first = service.send(path="/pay?a=%20", headers=headers, content=body)
                again = httpx.post(
                    f"{url}/pay?a=%20", headers=headers, content=body, trust_env=False, verify=False
                )
                assert (again.status_code, again.content) == (201, first.content)
        finally:
            proxy.kill()
