"""Test how a Deployment that is scaled during a rollout sizes its ReplicaSets."""

import pytest
from kube32_controllers.upstream.deployment.replica_sets import DESIRED_REPLICAS, MAX_REPLICAS
from kube32_controllers.upstream.deployment.scaling import compute_rollout_sizes, compute_scaled_sizes


def build_replica_set(name, replicas, available):
    annotations = {DESIRED_REPLICAS: "4", MAX_REPLICAS: "5"}
    return {
        "metadata": {"name": name, "annotations": annotations, "creationTimestamp": "2026-01-01T00:00:00Z"},
        "spec": {"replicas": replicas},
        "status": {"availableReplicas": available},
    }


@pytest.mark.parametrize(("available", "old_size"), [(4, 0), (3, 1)])
def test_old_replica_set_is_emptied_once_new_one_is_saturated(available, old_size):
    old = build_replica_set("old", 1, 1)
    new = build_replica_set("new", 4, available)
    assert compute_scaled_sizes({"spec": {"replicas": 4}}, new, [old, new]).get("old", 1) == old_size


@pytest.mark.parametrize(
    ("before", "replicas", "expected"),
    [
        pytest.param({"old": 3, "new": 2}, 8, {"old": 6, "new": 4}, id="doubled"),
        pytest.param({"old": 3, "new": 2}, 5, {"old": 4, "new": 3}, id="rounded-to-nearest"),
        pytest.param({"old": 2, "new": 2}, 5, {"old": 3, "new": 4}, id="newest-grows-first"),
        pytest.param({"old": 2, "new": 2}, 2, {"old": 1, "new": 2}, id="oldest-shrinks-first"),
        pytest.param({"old": 0, "new": 0}, 2, {"new": 2}, id="from-zero"),
    ],
)
def test_replicas_and_surge_are_shared_in_proportion(before, replicas, expected):
    old, new = (build_replica_set(name, size, available=0) for name, size in before.items())
    assert compute_scaled_sizes({"spec": {"replicas": replicas}}, new, [old, new]) == expected


def test_rollout_removes_unavailable_pods_before_those_of_the_oldest_replica_set():
    old = [build_replica_set("oldest", 3, available=3), build_replica_set("broken", 1, available=0)]
    new = build_replica_set("new", 1, available=0)
    assert compute_rollout_sizes({"spec": {"replicas": 4}}, new, old) == {"broken": 0}
