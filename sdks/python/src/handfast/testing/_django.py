"""The test mode for Django's `manage.py test`."""

from __future__ import annotations

import unittest
from typing import Any

from django.test.runner import DiscoverRunner, ParallelTestSuite, RemoteTestResult, RemoteTestRunner

from .._link import test_mode
from .._link.test_mode import recording


class _ClearingResult(unittest.TestResult):
    def startTest(self, test: unittest.TestCase) -> None:
        # A class of tests may have turned the test mode off.
        if test_mode.active:
            test_mode.active.clear()
        super().startTest(test)


class _RemoteResult(RemoteTestResult, _ClearingResult):
    pass


class _RemoteRunner(RemoteTestRunner):
    """With `--parallel`, a process that is spawned inherits no recording."""

    resultclass = _RemoteResult

    def run(self, test: Any) -> Any:
        with recording():
            return super().run(test)


class _ParallelSuite(ParallelTestSuite):
    runner_class = _RemoteRunner


class RecordingRunner(DiscoverRunner):
    """A `TEST_RUNNER` that runs all tests in the test mode, each with an empty `recorded()`."""

    parallel_test_suite = _ParallelSuite

    def get_resultclass(self) -> Any:
        base = super().get_resultclass() or unittest.TextTestResult
        return type(base.__name__, (base, _ClearingResult), {})

    def run_tests(self, *arguments: Any, **options: Any) -> int:
        with recording():
            return super().run_tests(*arguments, **options)
