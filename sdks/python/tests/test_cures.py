"""Everyday mistakes name their cure."""

import pytest

from handfast import Aborted, Branches, Handfast, Saga


def test_a_wrong_keyword_names_the_right_one(recorder):
    hf = Handfast(recorder.url)
    saga = Saga("a", version=1)
    for mistake, cure in [
        (lambda: saga.external(lambda: 1, name="a", retries=3), 'retry={"attempts": 3}'),
        (lambda: saga.external(lambda: 1, name="a", retry=3), 'retry={"attempts": 3}'),
        (lambda: saga.step("a", "shop", "POST /a", retry=3), 'retry={"attempts": 3}'),
        (lambda: hf.retry("r", lambda tx: 1, retries=3), "mean `attempts`"),
        (lambda: saga.external(lambda: 1, name="a", time_out=3), "mean `timeout`"),
        (lambda: saga.step("a", "shop", "POST /a", retry={"max_attempts": 3}), "mean `attempts`"),
        (lambda: saga.step("a", "shop", "POST /a", timeout=3), 'retry={"call"'),
        (lambda: Branches().deliver("shop", "T", onlyif="true"), "mean `only_if`"),
        (lambda: Saga("a", version=1, dead_line=3), "mean `deadline`"),
        (lambda: hf.transaction(lock=["a"]), "mean `locks`"),
        (lambda: hf.submit([], label={}), "mean `labels`"),
        (lambda: hf.run_saga("a", timeout=3), "it takes .*within"),
        (lambda: hf.worker(saga, databse="a"), "mean `database`"),
    ]:
        with pytest.raises(TypeError, match=cure):
            mistake()
    saga.step("a", "shop", "POST /a", retries=None)


def test_a_repeated_gid_says_that_its_refusal_is_old(hf):
    with pytest.raises(KeyError), hf.transaction("a"):
        raise KeyError
    with pytest.raises(Aborted, match=r"earlier answer.*hf\.retry"), hf.transaction("a"):
        pytest.fail("it has run again")
    assert hf.retry("a", lambda tx: tx.gid) == "a:try2"

    refused = Branches().wait("pause", delay=0.001).wait("check", require="false")
    with pytest.raises(Aborted, match=r"\(require_failed\)$"):
        hf.submit(refused, "b")
    with pytest.raises(Aborted, match=r"\(require_failed\)$"):
        hf.wait("b")
    with pytest.raises(Aborted, match=r"earlier answer.*to retry"):
        hf.submit(refused, "b")
