"""Test how the scheduler treats a pod that waits for a ResourceClaim."""

from kube32_controllers.upstream.scheduler import UpstreamScheduler

from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import ReconcileResult
from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm
from tests.support import objects
from tests.support.scheduling_objects import defaulted_pod
from tests.support.workload_objects import FakeLister


def test_pod_that_waits_for_its_resource_claim_is_neither_reported_nor_retried():
    scheduler = UpstreamScheduler(KubernetesAlgorithm())
    scheduler.cache.put_node(objects.node("a"), 1)
    obj = defaulted_pod("p", resourceClaims=[{"name": "gpu", "resourceClaimName": "missing"}])
    scheduler.cache.put_pod(obj, 2)
    assert scheduler.reconcile("default/p", FakeLister({PODS: [obj]}), 0.0) == ReconcileResult()
