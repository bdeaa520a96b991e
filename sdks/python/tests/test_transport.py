import asyncio
import pickle
import random
import socket
from decimal import Decimal

import pytest

from handfast import (
    AsyncHandfast,
    BadRequest,
    Branches,
    Busy,
    Forbidden,
    Handfast,
    HandfastError,
    NotHandfast,
    Unknown,
    Unreachable,
    json,
)

WORK = Branches().events("e", [{"stream": "s", "type": "T"}])
DONE = (200, {"gid": "g", "outcome": "committed", "state": "committed"})


def problem(status, code):
    return status, {"code": code, "title": code, "detail": code, "status": status}


@pytest.fixture(params=["blocking", "asyncio"])
def submit(request):
    async def with_asyncio(url, **options):
        async with AsyncHandfast(url, **options) as hf:
            return await hf.submit(WORK, "g")

    def blocking(url, **options):
        with Handfast(url, **options) as hf:
            return hf.submit(WORK, "g")

    if request.param == "blocking":
        return blocking
    return lambda url, **options: asyncio.run(with_asyncio(url, **options))


@pytest.fixture
def dead():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


@pytest.mark.parametrize(
    ("answers", "raised"),
    [
        ([problem(422, "bad_name")], BadRequest),
        ([problem(401, "unauthorized")], Forbidden),
        ([(404, "a page")], NotHandfast),
        ([None, problem(422, "bad_name")], Unknown),
    ],
)
def test_each_failure_has_its_class_and_can_be_pickled(submit, recorder, answers, raised):
    recorder.answer = lambda _: answers[len(recorder.requests) - 1]
    with pytest.raises(raised) as caught:
        submit(recorder.url)
    assert isinstance(caught.value, HandfastError) == (raised is not Unknown)
    assert len(recorder.requests) == len(answers)
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (type(copy), str(copy), vars(copy)) == (raised, str(caught.value), vars(caught.value))


def test_without_time_each_address_gets_one_attempt(submit, recorder, dead):
    with pytest.raises(Unreachable):
        submit(dead, timeout=0)
    recorder.answer = lambda _: problem(503, "stopping")
    with pytest.raises(Busy):
        submit(f"{dead},{recorder.url}", timeout=0)
    assert len(recorder.requests) == 1


def test_a_lost_request_is_repeated_as_it_was(submit, recorder, dead):
    recorder.answer = lambda _: DONE if len(recorder.requests) > 1 else None
    assert submit(f"{dead},{recorder.url}", token="secret").gid == "g"
    assert recorder.requests[0] == recorder.requests[1]
    assert recorder.requests[0].headers["authorization"] == "Bearer secret"


def test_an_asyncio_client_outlives_its_first_loop(handfast_node):
    hf = AsyncHandfast(handfast_node.url)
    assert [asyncio.run(hf.submit(WORK, gid)).gid for gid in "ab"] == ["a", "b"]


@pytest.mark.parametrize("url", ["", "a:1", "ftp://a", "http://a,", "http://u:se,cret@a"])
def test_a_bad_address_is_refused_without_its_password(url):
    with pytest.raises(ValueError, match="address") as caught:
        Handfast(url)
    assert "cret" not in str(caught.value)


def test_the_token_of_the_environment_goes_only_to_its_address(recorder, tmp_path, monkeypatch):
    (tmp_path / "token").write_text("secret\n")
    monkeypatch.setenv("HANDFAST_SERVER", recorder.url)
    monkeypatch.setenv("HANDFAST_TOKEN_FILE", str(tmp_path / "token"))
    Handfast().get("g")
    Handfast(recorder.url).get("g")
    sent = [request.headers.get("authorization") for request in recorder.requests]
    assert sent == ["Bearer secret", None]


def test_json_keeps_every_value():
    chance = random.Random(7)

    def value(depth):
        number = chance.randrange(-(10**40), 10**40)
        text = "".join(chance.choices('a"\\\n\0ü🂡', k=3))
        plain = [None, True, number, Decimal(f"{number}e{chance.randrange(-60, -1)}"), text]
        nested = [[value(depth - 1), value(depth - 1)], {text: value(depth - 1)}] if depth else []
        return chance.choice(plain + nested * 3)

    for _ in range(200):
        sent = value(3)
        assert repr(json.loads(json.dumps(sent))) == repr(sent)
    for bad in (float("nan"), Decimal("Infinity"), {1}, {(1,): 2}):
        with pytest.raises((ValueError, TypeError)):
            json.dumps(bad)
