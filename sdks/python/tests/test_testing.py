"""The node and the processes that `handfast.testing` starts."""

import socket

import pytest

from handfast.testing import Node, Process


def test_a_process_that_ends_shows_only_its_own_output(tmp_path):
    for word in ("first", "second"):
        with pytest.raises(RuntimeError, match=f"^shop did not become ready:\n{word}\n$"):
            Process(["echo", word], tmp_path / "shop.log").wait_until(lambda: False)


def test_a_node_keeps_its_port_and_a_given_directory(tmp_path):
    with Node(directory=tmp_path) as node:
        node.kill()
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", int(node.url.rpartition(":")[2])))
        node.start()
    assert (tmp_path / "data").is_dir()
    with pytest.raises(RuntimeError, match=r"(?s)the node did not become ready.*no_such_setting"):
        Node(settings={"no_such_setting": 1})
