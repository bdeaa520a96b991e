import hashlib
import hmac
import json
import random
import warnings
from pathlib import Path

import pytest

import handfast.django
import handfast.fastapi
import handfast.flask
from handfast import Call, Fence
from handfast.barrier import BadCall
from handfast.signature import BadSignature, Verifier

# The example of docs/reference/services.md.
SECRET, NOW = "0123456789abcdef", 1_700_000_000
CODE = "9b96c3d51610c3be150990058d3b2001c4d8f81d33acab1d48b51fb7550bb927"
HEADERS = {
    "Handfast-Transaction": "order-42",
    "Handfast-Branch": "hf1_bank_1_2s_0",
    "Handfast-Call": "do",
    "Handfast-Attempt": "3",
    "Handfast-Signature": f"t={NOW},v1={CODE}",
    "Idempotency-Key": '"a \\"b"',
}
CALL = {"method": "POST", "target": "/shop/bookings?room=7", "body": b'{"room":7}', "now": NOW}
SECRETS = json.loads((Path(__file__).parents[3] / "conformance/secrets.json").read_text())


def test_a_signature_covers_the_whole_call():
    verifier = Verifier(["the secret that is new", SECRET])
    verifier.verify(**CALL, headers=HEADERS)
    changes = [{"method": "PUT"}, {"target": "/shop/bookings"}, {"body": b""}, {"now": NOW + 301}]
    for name in list(HEADERS)[:5]:
        changes.append({"headers": {**HEADERS, name: HEADERS[name] + "0"}})
        changes.append({"headers": [*HEADERS.items(), (name, HEADERS[name])]})
    for change in changes:
        with pytest.raises(BadSignature):
            verifier.verify(**{**CALL, "headers": HEADERS, **change})


@pytest.mark.parametrize("secret", ["", [], [SECRET, "short"], None, [SECRET, None]])
def test_a_weak_secret_is_refused(secret):
    with pytest.raises(ValueError, match="16 bytes"):
        Verifier(secret)


def signed_with(secret):
    lines = [NOW, "POST", CALL["target"], *list(HEADERS.values())[:4]]
    text = "\n".join(map(str, [*lines, hashlib.sha256(CALL["body"]).hexdigest()]))
    code = hmac.digest(secret.encode(), text.encode(), "sha256").hex()
    return {**HEADERS, "Handfast-Signature": f"t={NOW},v1={code}"}


def test_a_blank_secret_or_a_placeholder_is_never_a_key(caplog):
    for unset in SECRETS["short"] + SECRETS["unset"]:
        for alone in unset, unset.encode(), [unset, unset]:
            with pytest.raises(ValueError, match="variable"):
                Verifier(alone)
    for unset in SECRETS["unset"]:
        caplog.clear()
        verifier = Verifier([unset, SECRET])
        assert "is left out" in caplog.text
        verifier.verify(**CALL, headers=HEADERS)
        with pytest.raises(BadSignature):
            verifier.verify(**CALL, headers=signed_with(unset))
    for secret in SECRETS["valid"]:
        Verifier(secret).verify(**CALL, headers=signed_with(secret))


@pytest.mark.parametrize("framework", [handfast.django, handfast.fastapi, handfast.flask])
def test_steps_without_a_secret_warn_unless_it_is_waived(framework, caplog):
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        framework.Steps(object(), secret=False)
    assert not caplog.text
    with pytest.warns(RuntimeWarning, match="secret=False") as caught:
        framework.Steps(object(), secret=None)
    assert caught[0].filename == __file__
    assert "no signature is checked" in caplog.text


def test_a_call_is_read_from_its_headers():
    assert Call.from_headers(HEADERS) == Call("order-42", "hf1_bank_1_2s_0", "do", 3, 'a "b')
    assert Call.from_headers({**HEADERS, "Handfast-Call": "ask"}).branch == "local"
    for name, value in [
        ("handfast-transaction", "a/b"),
        ("handfast-branch", "b" * 65),
        ("handfast-call", "redo"),
        ("handfast-attempt", "0"),
        ("idempotency-key", ".."),
        ("handfast-fence", '"a";token="0"'),
        ("handfast-fence", '%"%ff";token="1"'),
    ]:
        with pytest.raises(BadCall, match=name):
            Call.from_headers({**HEADERS, name.title(): value})


def test_any_fence_survives_its_header():
    assert Fence("café", 8812).header() == '%"caf%c3%a9";token="8812"'
    chance = random.Random(1)
    for _ in range(2000):
        name = "".join(chance.choices('a25 %"\\{;é😀\n', k=chance.randint(1, 6)))
        fence = Fence(name, chance.randint(1, 2**53 - 1))
        assert Fence.from_header(fence.header()) == fence
