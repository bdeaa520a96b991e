import os
import secrets
import zlib

import pytest
from harness import SECRET
from harness.application import Application
from harness.databases import MySql, Postgres
from harness.functions import Functions
from harness.node import Node
from harness.program import LANGUAGES, Program
from harness.relay import Relay


def is_in_this_round(item):
    """`cargo xtask test` runs the first language and the others as separate jobs."""
    first = next(iter(LANGUAGES))
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    is_first = parameters.get("language", first) == first
    is_first = is_first and not item.get_closest_marker("together")
    rounds = {"": True, "first-language": is_first, "other-languages": not is_first}
    return rounds[os.environ.get("HANDFAST_TEST_ROUND", "")]


def language_of(item):
    return item.callspec.params.get("language") if hasattr(item, "callspec") else None


def with_turns_taken(items):
    """The first language has every case. The others take turns: two of them have a file, with one
    case each of its scenarios."""
    files = {}
    for item in items:
        if language_of(item) not in (None, next(iter(LANGUAGES))):
            scenarios = files.setdefault(item.path.name, {}).setdefault(language_of(item), {})
            scenarios.setdefault(item.originalname, []).append(item)
    left_out = set()
    for file, languages in files.items():
        for turn, scenarios in enumerate(languages.values(), zlib.crc32(file.encode())):
            has_file = turn % len(languages) < 2
            for number, cases in enumerate(scenarios.values(), turn):
                chosen = cases[number % len(cases)] if has_file else None
                left_out.update(case for case in cases if case is not chosen)
    return [item for item in items if item not in left_out]


def pytest_collection_modifyitems(items):
    """A scenario of an optional part exists only for the languages that declare this part."""

    def exists(item):
        if together := item.get_closest_marker("together"):
            return any(together.args[0] in it["covers"] for it in LANGUAGES.values())
        parts = [part.args[0] for part in item.iter_markers("part")]
        return all(it in LANGUAGES[item.callspec.params["language"]]["covers"] for it in parts)

    items[:] = [item for item in items if exists(item) and is_in_this_round(item)]
    if "HANDFAST_TEST_CHOSEN_SET" in os.environ:
        items[:] = with_turns_taken(items)


def pytest_sessionfinish(session, exitstatus):
    """A file may have no scenario in one of the rounds, as if its scenarios need no program."""
    if os.environ.get("HANDFAST_TEST_ROUND") and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


@pytest.fixture(scope="session")
def ledger():
    return Postgres("ledger", os.environ["HANDFAST_TEST_POSTGRES"].split(",")[0])


@pytest.fixture(scope="session")
def shop():
    return MySql("shop", os.environ["HANDFAST_TEST_MYSQL"])


@pytest.fixture(params=["ledger", "shop"])
def database(request):
    return request.getfixturevalue(request.param)


@pytest.fixture(scope="session")
def any_service():
    relay = Relay()
    yield relay
    relay.close()


@pytest.fixture
def service(any_service):
    """What the node calls as the resource `service`."""
    any_service.reset()
    return any_service


@pytest.fixture(scope="session")
def node(tmp_path_factory, ledger, shop, any_service):
    resources = {"ledger": ledger.node_url, "shop": shop.node_url}
    resources["service"] = f"service+{any_service.url}"
    node = Node(tmp_path_factory.mktemp("node"), resources)
    yield node
    node.kill()


@pytest.fixture
def network(node):
    """Stands between a program and the node."""
    relay = Relay()
    relay.target = node.url
    yield relay
    relay.close()


@pytest.fixture(scope="session", params=LANGUAGES)
def language(request):
    return request.param


@pytest.fixture
def start(language, node):
    programs = []

    def start(urls=node.url):
        programs.append(Program(language, urls))
        return programs[-1]

    yield start
    for program in programs:
        program.kill()


@pytest.fixture(scope="session")
def program(language, node):
    """Shared by scenarios, so that they find what earlier ones left in its pools."""
    program = Program(language, node.url)
    yield program
    program.kill()


@pytest.fixture(scope="module")
def any_watched(language, node):
    relay = Relay()
    relay.target = node.url
    program = Program(language, relay.url)
    yield program, relay
    program.kill()
    relay.close()


@pytest.fixture
def watched(any_watched):
    """A shared program, and the relay that stands between it and the node."""
    _, relay = any_watched
    relay.rule, relay.requests = relay.forward, []
    return any_watched


@pytest.fixture(scope="session")
def servers(language, node, ledger, shop):
    programs = {database: Program(language, node.url) for database in (ledger, shop)}
    ports = {
        database: program.run("serve", database=database.url, secret=SECRET)["port"]
        for database, program in programs.items()
    }
    yield {database: f"http://127.0.0.1:{port}" for database, port in ports.items()}
    for program in programs.values():
        program.kill()


@pytest.fixture
def served(servers, database, service):
    """The address of the language's own service, to which the node's calls go."""
    service.target = servers[database]
    return service.target


@pytest.fixture
def name():
    return f"n{secrets.token_hex(6)}"


@pytest.fixture(scope="session")
def any_functions():
    functions = Functions()
    yield functions
    functions.relay.close()


@pytest.fixture
def functions(any_functions):
    any_functions.reset()
    return any_functions


@pytest.fixture
def app(request, program, node, service, functions, ledger, name):
    """On both databases if the scenario names `database`."""
    is_named = "database" in request.fixturenames
    database = request.getfixturevalue("database") if is_named else ledger
    return Application(program, node, service, functions, database, name)
