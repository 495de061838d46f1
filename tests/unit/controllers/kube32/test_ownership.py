"""Only kube32's controllers manage a pod whose owner reference lacks `controller: true`."""

from kube32_controllers.common.job import JobController
from kube32_controllers.kube32.job import Kube32JobController

from kube32_sim.client import PODS
from tests.support import objects
from tests.support.workload_objects import FakeLister


def test_only_kube32_gives_a_pod_to_a_job_that_is_not_its_controller() -> None:
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "work", "uid": "1"}
    pod = objects.pod("p", namespace="default", ownerReferences=[owner])
    assert Kube32JobController().map_to_keys(PODS, pod, FakeLister({})) == ("default/work/1",)
    assert JobController().map_to_keys(PODS, pod, FakeLister({})) == ()
