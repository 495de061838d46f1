"""A step of a workload reads about as many objects, however many pods the workload has."""

import pytest
from kube32_controllers.upstream.job import controller as job_controller

from benchmarks.growth import worker
from benchmarks.growth.case import Run
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior
from kube32_sim.kubelet.state.kubelet import KubeletState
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


@pytest.mark.parametrize("name", ["job-kube32", "job-kubernetes"])
def test_a_kubelet_does_not_visit_finished_pods(name, monkeypatch):
    visited = []
    original = KubeletState.list_due_pods
    monkeypatch.setattr(
        KubeletState, "list_due_pods", lambda state, now: visited.append(len(state.live_pods)) or original(state, now)
    )
    worker.CASES[name].function(Run(40))
    assert 0 < max(visited) <= 10  # The Job's parallelism is 5.


@pytest.mark.parametrize("name", ["behavior-by-node", "behavior-by-node-label", "behavior-by-image"])
def test_a_pod_does_not_try_the_behaviors_of_others(name, monkeypatch):
    results = []
    original = ContainerBehavior.matches
    monkeypatch.setattr(ContainerBehavior, "matches", lambda *args: results.append(original(*args)) or results[-1])
    worker.CASES[name].function(Run(10))
    assert set(results) == {True}


@pytest.mark.parametrize("name", ["job-retries", "job-failed-indexes"])
def test_a_job_does_not_reconsider_old_failures(name, monkeypatch):
    remembered = []
    original = job_controller.reconcile_job

    def reconcile_job(job, pods, now, failed_pods=None, **options):
        remembered.append(sum(pod["status"]["phase"] == "Failed" for pod in pods) + len(failed_pods or ()))
        return original(job, pods, now, failed_pods, **options)

    monkeypatch.setattr(job_controller, "reconcile_job", reconcile_job)
    worker.CASES[name].function(Run(75))  # More than 25 pods fail.
    assert 0 < max(remembered) <= 15
