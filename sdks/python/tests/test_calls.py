"""Both sides of a call, and sessions that are named at the opening, through every library."""

import contextlib
import logging
import threading
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx
import pytest
import sqlalchemy as sa
from django.db import transaction as django_transaction
from libraries import ALL, POSTGRES, Item, both, done, entered, over

from handfast import Aborted, Handfast, JoinRefused
from handfast._link.node_calls import Link

pytestmark = pytest.mark.anyio

ONE = over([("postgres", "session")])


@pytest.fixture
def caller(app):
    with Handfast(app.node.url) as hf:
        yield hf.transaction(app.gid)


@pytest.fixture
def requests(monkeypatch):
    """What clients have sent to the node."""
    sent, request = [], Link.request

    def noted(*arguments, **options):
        sent.append(request(*arguments, **options))
        return sent[-1]

    monkeypatch.setattr(Link, "request", noted)
    return sent


@contextlib.asynccontextmanager
async def called(app, headers):
    async with entered(app.hf.join(headers)) as tx:
        await done(tx.join("db", app.db))
        yield tx


@over(ALL)
async def test_a_called_block_commits_with_its_caller(app, caller, requests):
    with caller:
        async with called(app, caller.headers()) as tx:
            await app.insert()
            await done(tx.deliver("bus", "First"))
            await done(tx.deliver("bus", "Second", after=["delivery-1"]))
            with pytest.raises(RuntimeError, match="not prepared"):
                _ = tx.response_headers
        names = "call1:db, call1:delivery-1, call1:delivery-2"
        assert caller.joined(tx.response_headers) == {"Handfast-Joined": names}
        assert not app.has()
    assert app.has()
    assert {request.method for request in requests} == {"POST"}
    assert (app.ended(), app.types()) == ("committed", ["First", "Second"])
    await app.assert_usable()


@over(ALL)
async def test_a_session_that_could_not_join_takes_no_work(app, caller):
    with caller:
        headers = caller.headers()
        async with entered(app.hf.join(headers)) as first:
            await done(first.deliver("bus", "T"))
        caller.joined(first.response_headers)
        with pytest.raises(JoinRefused, match="repeated_call"):
            async with entered(app.hf.join(headers)) as tx:
                with pytest.raises(JoinRefused):
                    await done(tx.join("db", app.db))
                with pytest.raises(RuntimeError, match="failed to join"):
                    await app.insert()
                with contextlib.suppress(Exception):
                    await done(app.db.commit())
    assert (app.ended(), app.has()) == ("committed", False)
    await app.assert_usable()


@both("session", "async_session", "django")
async def test_hooks_do_not_run_in_a_called_block(app, caller, caplog):
    seen = []
    with caller:
        async with called(app, caller.headers()) as tx:
            if app.library == "django":
                django_transaction.on_commit(lambda: seen.append("commit"), app.db.alias)
                await app.insert()
            else:
                for name in ("after_commit", "after_rollback"):
                    sa.event.listen(getattr(app.db, "sync_session", app.db), name, seen.append)
                app.db.add(Item(name=app.gid))
        caller.joined(tx.response_headers)
    assert (app.has(), seen) == (True, [])
    assert ("are dropped" in caplog.text) == (app.library == "django")


@ONE
async def test_a_failed_service_aborts_only_if_it_has_added_a_branch(app, caller):
    with pytest.raises(Aborted, match="KeyError"), caller:
        with pytest.raises(KeyError), app.hf.join(caller.headers()):
            raise KeyError
        assert app.hf.get(app.gid)["outcome"] == "unknown"
        with pytest.raises(KeyError):
            async with called(app, caller.headers()):
                raise KeyError
        assert app.ended() == "aborted"
        caller.joined(httpx.Response(500))


@ONE
@pytest.mark.parametrize(
    ("response", "cure"),
    [
        (httpx.Response(204), "let its route join"),
        ({}, "let its route join"),
        (7, "or its headers"),
    ],
)
async def test_a_response_without_a_report_aborts_although_caught(app, caller, response, cure):
    with pytest.raises(Aborted), caller:
        caller.headers()
        with pytest.raises((RuntimeError, TypeError), match=cure):
            caller.joined(response)


@ONE
@pytest.mark.parametrize(("status", "commits"), [(302, False), (307, True)])
async def test_a_followed_redirect_must_keep_the_method(app, caller, status, commits):
    def respond(request):
        if request.url.path == "/old":
            return httpx.Response(status, headers={"Location": "/new"})
        return httpx.Response(200, headers={"Handfast-Joined": "none"})

    web = httpx.AsyncClient(transport=httpx.MockTransport(respond), follow_redirects=True)
    with contextlib.nullcontext() if commits else pytest.raises(Aborted, match="GET"), caller:
        caller.joined(await web.post("http://127.0.0.1/old", headers=caller.headers()))


class Gateway(BaseHTTPRequestHandler):
    """Responds with the status in the path. `/old/200` redirects to `/200`."""

    def do_GET(self):
        target = self.path.removeprefix("/old")
        self.send_response(int(target[1:]) if target == self.path else 302)
        self.send_header("Location", target)
        self.send_header("Handfast-Joined", "none")
        self.end_headers()

    def do_POST(self):
        self.do_GET()


@pytest.fixture
def urlopen():
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def send(method, path, headers):
        url = f"http://127.0.0.1:{server.server_port}{path}"
        try:
            response = opener.open(urllib.request.Request(url, headers=headers, method=method))
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response

    with HTTPServer(("127.0.0.1", 0), Gateway) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield send
        server.shutdown()


@ONE
@pytest.mark.parametrize("status", [200, 404])
async def test_a_post_that_urllib_turns_into_a_get_warns(app, caller, urlopen, status):
    with caller:
        response = urlopen("POST", f"/old/{status}", caller.headers())
        with pytest.warns(RuntimeWarning, match="GET"):
            caller.joined(response)


@ONE
async def test_a_named_post_that_urllib_turns_into_a_get_aborts(app, caller, urlopen):
    with pytest.raises(Aborted, match="GET"), caller:
        headers = caller.headers("post")
        caller.joined(urlopen("POST", "/old/200", headers))
    assert headers["Handfast-Join-Method"] == "POST"


@ONE
@pytest.mark.filterwarnings("error::RuntimeWarning")
async def test_a_named_get_of_urllib_joins(app, caller, urlopen):
    with caller:
        caller.joined(urlopen("POST", "/200", caller.headers("POST")))
        caller.joined(urlopen("GET", "/old/200", caller.headers("GET")))
    assert app.ended() == "committed"


@ONE
async def test_an_intended_get_of_urllib_joins_by_its_headers(app, caller, urlopen):
    with caller:
        caller.joined(urlopen("POST", "/200", caller.headers()))
        caller.joined(urlopen("GET", "/200", caller.headers()).headers)
    assert app.ended() == "committed"


@ONE
async def test_a_lost_response_runs_the_block_again(app):
    def block(tx):
        with app.hf.join(tx.headers()) as service:
            service.deliver("bus", "T")
        tx.joined(httpx.Response(502) if tx.gid == app.gid else service.response_headers)
        return tx.gid

    assert app.hf.retry(app.gid, block) == f"{app.gid}:try2"


@ONE
async def test_a_call_needs_its_response(app, caller):
    with pytest.raises(RuntimeError, match=r"pass each response to `tx\.joined`"), caller:
        caller.headers()
    assert app.ended() == "aborted"


@both("session", "psycopg", "django")
async def test_a_savepoint_cannot_take_a_call_back(app):
    with pytest.raises(Aborted) as raised:
        async with app.joined() as tx:
            with contextlib.suppress(KeyError):
                async with app.savepoint():
                    tx.headers()
                    tx.joined({"handfast-joined": "none"})
                    raise KeyError
    assert "the call `call1` ran inside a savepoint" in str(raised.value.__cause__)


@ONE
async def test_the_ticket_is_never_shown_and_the_trace_continues(app, caller, caplog):
    caplog.set_level(logging.DEBUG)
    trace = {"traceparent": f"00-{'1' * 32}-{'2' * 16}-01", "tracestate": "a=b"}
    with pytest.raises(Aborted) as aborted, caller:
        value = caller.headers()["Handfast-Join"]
        with pytest.raises(JoinRefused) as malformed:
            app.hf.join([(b"handfast-join", value.encode())] * 2)
        with app.hf.join({"HANDFAST-JOIN": value} | trace) as tx:
            assert tx.headers() == {"Handfast-Join": f"{value}.1"} | trace
            tx.joined(httpx.Response(404, headers={"Handfast-Joined": "none"}))
        assert tx.response_headers == {"Handfast-Joined": "none", "Handfast-Joined-Call": "call1"}
        caller.joined({"Handfast-Joined": "call1:invented"})
    shown = [vars(aborted.value), vars(malformed.value), caller, tx, caplog.text]
    assert value.split("/")[1] not in repr(shown)


@over(ALL)
async def test_a_named_session_needs_no_request(app, requests):
    async with app.joined(sessions=["db"]):
        await app.insert()
    # A request may be repeated, and an earlier test may still be aborting.
    paths = {request.url.path for request in requests if app.gid in request.url.path}
    assert (app.has(), paths) == (True, {f"/v1/transactions/{app.gid}:commit"})


@ONE
async def test_a_named_session_must_join(app):
    with pytest.raises(RuntimeError, match="`more` was named but never joined: call"):
        async with app.joined(sessions={"db": "db", "more": "db"}):
            await app.insert()
    assert (app.ended(), app.has()) == ("aborted", False)
    with pytest.raises(TypeError, match="list of resources"):
        app.hf.transaction(sessions="db")


@ONE
async def test_a_named_session_of_a_serializable_transaction_is_added_later(app):
    async with app.joined(sessions=["db"], isolation="serializable"):
        await app.insert()
    assert app.has()


@over(POSTGRES)
async def test_the_statements_of_a_prepare_are_one_query(app):
    table = f"t{app.gid}"
    app.database.run(f"""
        CREATE TABLE {table} (query text);
        CREATE FUNCTION {table}() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN UPDATE {table} SET query = current_query(); RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER late AFTER INSERT ON {table} INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION {table}()""")
    async with app.joined():
        await app.run(f"INSERT INTO {table} VALUES ('')")
    assert ";PREPARE TRANSACTION" in app.database.run(f"TABLE {table}")[0][0]


@over([pair for pair in ALL if pair[0] == "mysql"])
async def test_a_connection_whose_reset_fails_is_closed(app, monkeypatch):
    parsed = Link.parsed
    monkeypatch.setattr(Link, "parsed", lambda *given: parsed(*given) | {"reset": ["NONSENSE"]})
    async with app.joined():
        await app.insert()
    assert app.has()
    await app.assert_usable()


@over([pair for pair in ALL if pair[0] == "mysql"])
async def test_a_connection_is_kept_where_the_server_allows_it(app):
    table = f"t{app.gid}"
    app.database.run(f"CREATE TABLE {table} (id bigint)")
    for _ in range(2):
        async with entered(app.hf.transaction()) as tx:
            await done(tx.join("db", app.db))
            await app.run(f"INSERT INTO {table} VALUES (connection_id())")
    assert len(set(app.database.run(f"SELECT id FROM {table}"))) == 1
