"""Views that wait for runs whose steps need the threads of the same web server."""

import flask
import pytest
from beds import Sqlite, install
from test_functions import new_saga

from handfast import Branches, Handfast, Unknown
from handfast._waiting import own_steps
from handfast.flask import Steps
from handfast.testing import Node

CAUSE = "none is left for the steps"


@pytest.fixture(autouse=True)
def no_other_routes(monkeypatch):
    monkeypatch.setattr(own_steps, "_unwarned_routes", {})


@pytest.fixture
def database(tmp_path):
    database = Sqlite(tmp_path / "db")
    install(database)
    return database


def test_a_view_that_waits_for_its_own_saga_gets_its_result(database, handfast_sagas, caplog):
    app, saga, steps = flask.Flask(__name__), new_saga(), Steps(database.connect, secret=False)
    saga.external(lambda: 7, name="a")
    steps.mount(app, saga)
    hf = handfast_sagas(steps).hf
    hf.run_saga(saga)
    with app.test_request_context():
        hf.start_saga(saga)
        assert CAUSE not in caplog.text
        assert [hf.run_saga(one).output("a") for one in (saga, "order")] == [7, 7]
    assert caplog.text.count(CAUSE) == 1


def test_each_way_to_wait_for_an_own_handler_warns(database, recorder, caplog):
    def block(call):
        with hf.transaction() as tx:
            tx.step("a", "shop", call)

    def submit(call):
        hf.submit(Branches().step("a", "shop", call))

    def wait(call):
        run = hf.start(Branches().wait("go", signal="go", within="1d").step("a", "shop", call))
        with pytest.raises(Unknown):
            hf.wait(run.gid, 0)

    with Node({"shop": f"service+{recorder.url}"}) as node, Handfast(node.url, timeout=60) as hf:
        for way in (block, submit, wait):
            app = flask.Flask(__name__)
            app.post("/charges")(Steps(database.connect, secret=False).handler(lambda call, db: 1))
            caplog.clear()
            with app.test_request_context():
                way("POST /elsewhere")
                assert CAUSE not in caplog.text
                way("POST /charges")
                assert CAUSE in caplog.text, way


@pytest.mark.parametrize("body", ["accepted", iter(["streamed"])])
def test_a_copied_request_is_watched_only_until_its_view_has_responded(database, body):
    app, saga, steps = flask.Flask(__name__), new_saga(), Steps(database.connect, secret=False)
    steps.mount(app, saga)
    jobs = []

    @app.post("/orders")
    def view():
        assert own_steps._routes_of_request()
        jobs.append(flask.copy_current_request_context(own_steps._routes_of_request))
        return body

    assert app.test_client().post("/orders").status_code == 200
    assert (jobs[0]() == []) == (body == "accepted")
