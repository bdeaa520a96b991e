"""Idempotency keys for ASGI and WSGI: a request that is sent twice is done once."""

from ._asgi import AsgiMiddleware
from ._rule import Rule
from ._run import Run, StepNotRecorded
from ._wsgi import WsgiMiddleware

__all__ = ["AsgiMiddleware", "Rule", "Run", "StepNotRecorded", "WsgiMiddleware"]
