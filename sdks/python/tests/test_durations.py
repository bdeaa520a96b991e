"""A duration means the same to the SDK as to the node."""

from pathlib import Path

import pytest

from handfast import RetryLater

TABLE = Path(__file__).parents[2] / "conformance/durations.txt"


def test_each_text_of_the_shared_table_is_read_as_the_node_reads_it():
    cases = [line for line in TABLE.read_text("utf-8").splitlines() if line and line[0] != "#"]
    assert cases
    for line in cases:
        expected, text = line.split(" | ")
        if expected == "refused":
            with pytest.raises(ValueError, match="`after` is no duration"):
                RetryLater(text)
        else:
            assert RetryLater(text)._after_ms == int(expected), text
