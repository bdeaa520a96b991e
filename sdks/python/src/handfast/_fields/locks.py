"""The JSON of the requests for locks, in the manner of `wire`."""

from typing import TypedDict

from ..wire import LockMode


class AcquireLock(TypedDict, total=False):
    delay_ms: int
    mode: LockMode
    owner: str
    request: str
    ttl_ms: int
    wait_ms: int


class _Lease(TypedDict):
    lease: str
    lock: str
    token: int
    ttl_ms: int


class Lease(_Lease, total=False):
    waited_ms: int


class _RenewLeases(TypedDict):
    leases: list[str]


class RenewLeases(_RenewLeases, total=False):
    ttl_ms: int


class _RenewedLeases(TypedDict):
    renewed: dict[str, int]


class RenewedLeases(_RenewedLeases, total=False):
    lost: dict[str, str]
