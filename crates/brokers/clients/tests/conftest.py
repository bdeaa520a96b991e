import threading

import pytest
from node import Desk, Node

pytest.register_assert_rewrite("every_broker", "every_cluster")


@pytest.fixture
def node(tmp_path):
    node = Node(tmp_path)
    yield node
    if node.launcher:
        node.kill()
        node.launcher.close()
        print(*(line for line in node.launcher.log().splitlines(True) if '"INFO"' not in line))


@pytest.fixture
def desk():
    with Desk() as desk:
        threading.Thread(target=desk.serve_forever, daemon=True).start()
        yield desk
        desk.is_open.set()
        desk.shutdown()
