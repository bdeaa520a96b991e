"""Queues and caches keep pickles through an upgrade, and those name each class by its module."""

import pickle

from handfast import decider, participant, read_model

RELEASED_CLASSES = {
    "handfast._decider": [decider.Executed, decider.Loaded, decider.Snapshots],
    "handfast._incoming": [participant.BadMessage, participant.Incoming],
    "handfast._versions": [read_model.Mismatch, read_model.Replaced],
}


def test_a_class_is_found_in_the_module_that_it_was_released_in():
    for module, classes in RELEASED_CLASSES.items():
        for one in classes:
            assert pickle.loads(f"c{module}\n{one.__name__}\n.".encode()) is one
