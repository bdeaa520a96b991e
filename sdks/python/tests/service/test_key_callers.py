# ruff: noqa: F401, F811
"""Whose idempotency keys a request uses."""

import uuid

import pytest
from test_idempotency import Service, code, kind, node, user_in

from handfast.idempotency import Rule

PAY = "POST /pay"


@pytest.mark.parametrize(
    "rules", [[], [Rule()], [Rule(route=PAY)], [Rule(route=PAY, caller=["x-api-key"])]]
)
def test_the_middleware_does_not_start_without_a_caller(kind, node, rules):
    with pytest.raises(ValueError, match=r'`user`.*`caller`.*`caller=\["nobody"\]`'):
        Service(kind, node.url, *rules, caller=None)


@pytest.mark.parametrize("caller", [[], "nobody", ["nobody", "cookie"], ["no header"]])
def test_a_wrong_caller_is_refused(kind, node, caller):
    with pytest.raises(ValueError, match="`caller` is wrong"):
        Service(kind, node.url, caller=caller)


def test_nobody_cannot_be_required(kind, node):
    with pytest.raises(ValueError, match="a caller is required"):
        Service(kind, node.url, Rule(caller_required=True), caller=["nobody"])


@pytest.mark.parametrize(
    ("rules", "caller"),
    [
        ([], ["x-api-key"]),
        ([Rule(route=PAY)], ["x-api-key"]),
        ([Rule(route=PAY, caller=["x-api-key"])], ["nobody"]),
        ([Rule(route=PAY), Rule(caller=["x-api-key"])], None),
    ],
)
def test_only_the_named_headers_tell_callers_apart(kind, node, rules, caller):
    service = Service(kind, node.url, *rules, caller=caller)
    for api_key, cookie, runs in [("ann", "a=1", 1), ("ann", "a=2", 1), ("bob", "a=1", 2)]:
        response = service.send(headers={"x-api-key": api_key, "cookie": cookie})
        assert (response.status_code, service.runs) == (201, runs)


def test_with_nobody_all_share_their_keys(kind, node):
    service = Service(kind, node.url, caller=["nobody"])
    for token in ("old", "renewed"):
        assert service.send(headers={"authorization": token, "nobody": token}).status_code == 201
    assert service.runs == 1


def test_without_a_user_id_no_cookie_counts(kind, node):
    service = Service(kind, node.url, user=user_in, caller=None)
    for token, cookie, runs in [("ann", "a=1", 1), ("ann", "a=2", 1), ("bob", "a=1", 2)]:
        service.send(headers={"authorization": token, "cookie": cookie})
        assert service.runs == runs


def test_a_key_of_the_former_caller_does_not_run_again(kind, node):
    name, rule = uuid.uuid4().hex, Rule(if_running="accept")
    headers = {"authorization": "ann", "cookie": "a=1", "user": "ann"}
    former = Service(kind, node.url, rule, name=name, caller=["authorization", "cookie"])
    first = former.send(headers=headers)
    for options in ({"user": user_in}, {"caller": ["user"]}, {"caller": ["nobody"]}):
        service = Service(kind, node.url, rule, name=name, **options)
        assert service.send(headers=headers).content == first.content
        polled = service.send("GET", "/.handfast/keys/k/POST/pay", headers=headers)
        assert (polled.content, service.runs) == (first.content, 0)


def test_a_key_that_anybody_may_have_stored_is_not_replayed(kind, node):
    name, headers = uuid.uuid4().hex, {"x-api-key": "ann"}
    Service(kind, node.url, name=name, caller=["nobody"]).send(headers=headers, json=1)
    service = Service(kind, node.url, name=name, caller=["x-api-key"])
    assert code(service.send(headers=headers, json=1)) == (500, "key_unknown")
    assert (service.send(headers=headers, json=2).status_code, service.runs) == (201, 1)
