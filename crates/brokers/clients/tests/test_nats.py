import os

import pytest
from every_broker import BrokerWithPositions
from nats_client import Nats


@pytest.fixture(scope="module")
def bus():
    return Nats(os.environ["HANDFAST_TEST_NATS"])


class TestNats(BrokerWithPositions):
    pass
