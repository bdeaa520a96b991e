"""NATS on three servers."""

import pytest
from every_cluster import EveryCluster
from nats_client import Nats
from private import private


@pytest.fixture(scope="module")
def cluster():
    with private("--cluster", "nats") as cluster:
        yield cluster


@pytest.fixture
def bus(cluster):
    return Nats(cluster.url)


class TestNats(EveryCluster):
    pass
