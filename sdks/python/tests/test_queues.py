import pytest
from recorder import eventually

from handfast import Aborted, Branches, Unknown


def test_a_queued_run_is_listed_shown_and_cancelled(hf):
    branches = list(Branches().wait("paid", signal="payment"))
    saga = {"name": "booking", "version": 1, "deadline": "1h", "locks": ["seat/A1"]}
    hf.apply_saga({**saga, "branches": branches})
    hf.start_saga("booking", gid="ann")
    with hf.transaction() as tx:
        tx.start_saga("booking", gid="bob")

    [line] = eventually(lambda: list(hf.list_runs(state="queued")))
    assert (line["gid"], line["state"], line["queued"]["locks"]) == ("bob", "running", ["seat/A1"])
    assert hf.get("bob")["queued"] == {**line["queued"], "behind": "ann"}
    with pytest.raises(Unknown, match="it is queued for `seat/A1`"):
        hf.run_saga("booking", gid="bob")

    hf.get_run("bob").cancel()
    with pytest.raises(Aborted):
        hf.wait("bob")
    assert not list(hf.list_runs(state="queued"))
