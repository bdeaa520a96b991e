"""Idempotency keys: whose they are, and when a request may run again."""

import base64
import hashlib
import json

import pytest
from harness import SECRET
from harness.relay import CLIENT

pytestmark = pytest.mark.part("idempotency")

BY_USER = {"user": "x-user"}
ANN = {"X-User": "ann", "Authorization": "Bearer ann-1", "Cookie": "_ga=1"}


class Shop:
    """A service behind the middleware. Each run of its handler makes one charge."""

    def __init__(self, program, network, database, name):
        self.program, self.network, self.database, self.name = program, network, database, name

    def serve(self, keys):
        return self.program.run("serve", database=self.database.url, secret=SECRET, keys=keys)

    def open(self, keys):
        self.url = f"http://127.0.0.1:{self.serve(keys)['port']}/keyed"

    def pay(self, headers, key=None, **body):
        body["sql"] = [f"INSERT INTO entry VALUES ('{self.name}', 900)"]
        headers = headers | {"Idempotency-Key": key or self.name}
        return CLIENT.post(self.url, json=body, headers=headers)

    def charges(self):
        return len(self.database.entries(self.name))


@pytest.fixture
def shop_of(watched, ledger, name):
    def shop_of(keys):
        shop = Shop(*watched, ledger, name)
        shop.open(keys)
        return shop

    return shop_of


def nonce(response):
    assert response.status_code == 201, response.text
    return response.json()["nonce"]


def test_the_middleware_does_not_start_without_a_caller(watched, ledger, name):
    said = Shop(*watched, ledger, name).serve({})
    assert said.get("error") == "other" and "nobody" in said["message"], said


@pytest.mark.parametrize(
    ("keys", "header"), [(BY_USER, "X-User"), ({"caller": ["x-api-key"]}, "X-Api-Key")], ids=str
)
def test_a_key_is_its_callers_whatever_other_headers_change(shop_of, keys, header):
    shop = shop_of(keys)
    first = nonce(shop.pay(ANN | {header: "ann"}))
    renewed = {header: "ann", "Authorization": "Bearer ann-2", "Cookie": "_ga=2; lb=x"}
    assert (nonce(shop.pay(renewed)), shop.charges()) == (first, 1)
    assert nonce(shop.pay({header: "bob"})) != first
    assert shop.charges() == 2


def test_customers_with_only_an_api_key_share_no_response(shop_of):
    shop = shop_of({"caller": ["x-api-key"]})
    nonces = [nonce(shop.pay({"X-Api-Key": who})) for who in ("ann", "bob", "ann")]
    assert (nonces[0] == nonces[2] != nonces[1]) and shop.charges() == 2


def test_without_a_user_s_id_the_token_counts_and_no_cookie(shop_of):
    shop = shop_of(BY_USER)
    ann = {"Authorization": "Bearer ann"}
    first = nonce(shop.pay(ann | {"Cookie": "_ga=1"}))
    assert (nonce(shop.pay(ann | {"Cookie": "_ga=2"})), shop.charges()) == (first, 1)
    assert nonce(shop.pay({"Authorization": "Bearer bob"})) != first


def test_guests_share_no_response_and_a_changed_cookie_charges_nothing(shop_of):
    shop, ann = shop_of(BY_USER), {"Cookie": "session=ann"}
    assert nonce(shop.pay(ann)) == nonce(shop.pay(ann))
    for other in ({"Cookie": "session=bob"}, {}):
        assert shop.pay(other).json().get("code") == "key_reused"
    assert shop.charges() == 1


def test_nobody_is_one_caller(shop_of):
    shop = shop_of({"caller": ["nobody"]})
    assert (nonce(shop.pay(ANN)) == nonce(shop.pay({}))) and shop.charges() == 1


def former_caller(headers):
    """What an SDK of 0.6.0 sent as the caller by default."""

    def sized(text):
        return len(text).to_bytes(8, "little") + text.encode()

    names = [name for name in ("Authorization", "Cookie") if name in headers]
    data = b"".join(b"\0" + sized(name.lower()) + sized(headers[name]) for name in names)
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
    return {"caller": f"hf1-sha256:{digest}"} if names else {}


def store_as_before(shop, node, headers):
    """Stores the key as an SDK of 0.6.0 did. A request under another key shows the fingerprint."""
    nonce(shop.pay(headers, key=f"{shop.name}-probe"))
    shop.database.run(f"DELETE FROM entry WHERE name = '{shop.name}'")
    sent = next(one for one in shop.network.requests if one.path.endswith("-probe:begin"))
    fingerprint = json.loads(sent.body)["fingerprint"]
    fingerprint.pop("caller", None)
    begin = {"fingerprint": fingerprint} | former_caller(headers)
    run = node.http.post(f"/v1/keys/conformance/{shop.name}:begin", json=begin).json()
    response = {"status": 201, "body": json.dumps({"nonce": "former"})}
    end = {"owner": run["owner"], "response": response}
    node.http.post(f"/v1/keys/{run['scope']}/{shop.name}:complete", json=end).raise_for_status()


@pytest.mark.parametrize("headers", [ANN, {"Cookie": "session=ann"}], ids=["user", "guest"])
def test_a_key_of_the_former_caller_is_replayed(shop_of, node, headers):
    shop = shop_of(BY_USER)
    store_as_before(shop, node, headers)
    assert (nonce(shop.pay(headers)), shop.charges()) == ("former", 0)


def test_a_key_that_anybody_may_have_stored_is_neither_replayed_nor_run(shop_of, node):
    shop, ann = shop_of({"caller": ["x-api-key"]}), {"X-Api-Key": "ann"}
    store_as_before(shop, node, ann)
    assert (shop.pay(ann).json().get("code"), shop.charges()) == ("key_unknown", 0)
    nonce(shop.pay({"X-Api-Key": "bob"}, item="another"))
    assert shop.charges() == 1


@pytest.fixture
def held_lock(node, name):
    """Takes the lock `name`, and gives the function that releases it."""
    asked = {"owner": "another", "ttl_ms": 600_000}
    lease = node.http.post(f"/v1/locks/{name}:acquire", json=asked).json()["lease"]
    return lambda: node.http.delete(f"/v1/leases/{lease}").raise_for_status()


@pytest.mark.part("lock_errors")
def test_a_lock_that_is_held_after_a_charge_frees_no_key(shop_of, held_lock, name):
    shop = shop_of(BY_USER)
    responses = [shop.pay(ANN, lock=name) for _ in range(2)]
    held_lock()
    responses.append(shop.pay(ANN, lock=name))
    assert shop.charges() == 1
    for response in responses:
        assert (response.status_code, response.json()["code"]) == (500, "key_unknown")
        assert "retry-after" not in response.headers


@pytest.mark.part("lock_errors")
def test_a_lock_that_is_held_frees_a_key_whose_rule_allows_a_second_run(shop_of, held_lock, name):
    shop = shop_of({"caller": ["nobody"], "if_unknown": "run"})
    assert shop.pay({}, lock=name).status_code == 409
    held_lock()
    nonce(shop.pay({}, lock=name))
    assert shop.charges() == 2
