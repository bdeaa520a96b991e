"""A real node for tests. The binary is `HANDFAST_BINARY`, or else `handfast` on the PATH."""

from ._node import Node, binary
from ._process import Process
from ._sagas import SagaTest

__all__ = ["Node", "Process", "SagaTest", "binary"]
