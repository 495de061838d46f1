"""A step of a workload reads about as many objects, however many pods the workload has."""

import pytest

from benchmarks.growth import worker
from benchmarks.growth.case import Run
from kube32_sim.storage.objects import StoredObject


@pytest.mark.parametrize("name", ["job-kube32", "job-kubernetes", "evict", "wait-delete"])
def test_reads_grow_linearly(name, monkeypatch):
    reads = []
    for method in ("get_object", "summarize"):
        original = getattr(StoredObject, method)
        monkeypatch.setattr(StoredObject, method, lambda *args, original=original: reads.append(1) or original(*args))
    counts = []
    for size in (40, 160):
        reads.clear()
        worker.CASES[name].function(Run(size))
        counts.append(len(reads))
    assert counts[1] < 5 * counts[0]
