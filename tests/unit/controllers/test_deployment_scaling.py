"""Test how a Deployment that is scaled during a rollout sizes its ReplicaSets."""

import pytest
from kube32_controllers.upstream.deployment.replica_sets import DESIRED_REPLICAS, MAX_REPLICAS
from kube32_controllers.upstream.deployment.scaling import compute_scaled_sizes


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
