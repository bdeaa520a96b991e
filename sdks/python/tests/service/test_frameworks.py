"""Each framework's service, as `handfast check service` and a real node see it."""

import contextlib
import os
import subprocess
import sys
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import pytest
from apps import SECRET, pay_saga
from beds import credit, opened

from handfast import Aborted, Handfast
from handfast.testing import Node, binary

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def keys():
    with Node() as node:
        yield node


@pytest.fixture(
    scope="module",
    params=[
        "postgres-flask",
        "postgres-fastapi",
        "postgres-fastapi_async",
        "postgres-django",
        "mysql-django_async",
    ],
)
def service(request, keys):
    kind, framework = request.param.split("-")
    with opened(kind, None) as database:
        env = {**os.environ, "HANDFAST_SERVER": keys.url, "PYTHONPATH": str(HERE.parent)}
        command = [sys.executable, HERE / "apps.py", framework, database.url]
        with subprocess.Popen(command, env=env, stdout=subprocess.PIPE) as process:
            try:
                yield f"http://127.0.0.1:{int(process.stdout.readline())}", database
            finally:
                process.kill()


def check(url, *arguments):
    command = [binary(), "check", "service", url, "--state", "GET /state", *arguments]
    command += ["--body", '{"amount": 5}']
    env = {**os.environ, "SECRET": SECRET}
    result = subprocess.run(command, env=env, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def test_the_steps_pass_the_check(service):
    step = ["--do", "POST /cards/7/charges", "--undo", "POST /cards/7/refunds"]
    check(service[0], *step, "--undo-body", '{"amount": 5}', "--signing-secret-env", "SECRET")


def test_the_keys_pass_the_check(service, tmp_path):
    flags = []
    for flag in ("token-file", "other-token-file"):
        (tmp_path / flag).write_text(f"the-caller-with-the-{flag}")
        flags += [f"--{flag}", tmp_path / flag]
    check(service[0], "--key", "POST /payments", *flags)


def test_a_node_calls_the_steps(service, monkeypatch):
    url, database = service
    before = credit(database)
    unsigned = httpx.post(
        f"{url}/cards/7/charges", json={"amount": 5}, trust_env=False, verify=False
    )
    assert (unsigned.status_code, unsigned.json()["code"]) == (401, "bad_signature")

    def charge(tx, name, amount):
        body = {"amount": amount}
        undo = {"call": "POST /cards/7/refunds", "body": body}
        return tx.step(name, "cards", "POST /cards/7/charges?note=a%20b", body=body, undo=undo)

    monkeypatch.setenv("SECRET", SECRET)
    settings = {"resources.cards.signing_secret_env": "SECRET"}
    with Node({"cards": f"service+{url}"}, settings) as node, Handfast(node.url) as hf:
        with hf.transaction() as tx:
            assert "charge" in charge(tx, "a", 5)
        with pytest.raises(Aborted) as aborted, hf.transaction() as tx:
            charge(tx, "a", 500)
        assert aborted.value.body == {"why": "too much"}
        assert credit(database) == before - 5

        # Nothing has marked this message, so the answer to `ask` drops it.
        message = {
            "name": "m",
            "resource": "cards",
            "kind": "deliver",
            "do": "POST /cards/7/refunds",
        }
        ask = {"resource": "cards", "call": "POST /ask"}
        begin = {"gid": "m", "open": True, "deadline_ms": 100, "ask": ask, "branches": [message]}
        httpx.post(
            f"{node.url}/v1/transactions", json=begin, trust_env=False, verify=False
        ).raise_for_status()
        with pytest.raises(Aborted):
            hf.wait("m")
        assert database.run("SELECT begun FROM handfast_barrier WHERE gid = 'm'") == [("barred",)]


def test_a_saga_in_code_is_served_behind_the_signature_check(service, tmp_path):
    url, database = service
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_text(SECRET)
    settings = {"resources.cards.signing_secret_file": tmp_path / "secret"}
    before, saga = credit(database), pay_saga()
    with Node({"cards": f"service+{url}"}, settings) as node, Handfast(node.url) as hf:
        hf.apply_saga(saga.definition(), literal_strings=False)
        assert "charge" in hf.run_saga(saga, {"amount": 5}).outputs["charge"]
        with pytest.raises(Aborted, match="too much"):
            hf.run_saga(saga, {"amount": 101})
    unsigned = httpx.post(f"{url}/handfast/sagas/pay/1/charge", trust_env=False, verify=False)
    assert (unsigned.status_code, credit(database)) == (401, before - 5)


def test_a_long_body_is_rejected_before_its_signature_is_checked(service):
    """The rest of the body never comes."""
    address = urlsplit(service[0])
    with contextlib.closing(HTTPConnection(address.hostname, address.port, timeout=60)) as http:
        http.putrequest("POST", "/handfast/sagas/pay/1/charge")
        http.putheader("content-length", str((2 << 20) + 1))
        # Django's ASGI handler spools every body to a file before it calls a view.
        http.endheaders(bytes((2 << 20) + 1) if service[1].kind == "mysql" else None)
        response = http.getresponse()
        assert (response.status, response.headers["handfast-answer"]) == (413, "rejected")
