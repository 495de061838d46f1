"""Test the ReplicaSet controller's scale-down order and its handling of rejected deletions."""

from unittest.mock import AsyncMock, Mock

import pytest
from kube32_controllers.common.util.pod_summaries import summarize_workload_pod
from kube32_controllers.upstream.replicaset import ReplicaSetController, rank_for_deletion

from kube32_sim.apimachinery.errors import ApiError, bad_request
from kube32_sim.apis.core.pod.validation.annotations import DELETION_COST
from kube32_sim.client import PODS, REPLICA_SETS
from kube32_sim.client.runtime.apply import apply
from tests.support.workload_objects import NOW, FakeLister, make_deployment, owned_pod

OWNER = make_deployment(0)


def test_scale_down_applies_each_criterion_in_order():
    def build(**options):
        return owned_pod(OWNER, "ReplicaSet", **{"ready": True, "nodeName": "a", **options})

    # Names increase in this order, so the final tie-break alone would give the opposite result.
    pods = [
        build(),
        with_sidecar := build(initContainers=[{"name": "i", "restartPolicy": "Always"}]),
        restarted := build(),
        build(age=5),
        crowded := build(nodeName="b"),
        cheap := build(),
        build(ready=False, phase="Running"),
        build(ready=False, phase="Unknown"),
        build(ready=False),
        build(ready=False, nodeName="", age=1000),
    ]
    restarted["status"]["containerStatuses"] = [{"name": "app", "restartCount": 1}]
    with_sidecar["status"]["initContainerStatuses"] = [{"name": "i", "restartCount": 2}]
    cheap["metadata"]["annotations"] = {DELETION_COST: "-1"}
    pods = list(map(summarize_workload_pod, pods))
    assert rank_for_deletion(pods, [summarize_workload_pod(crowded)], NOW) == pods[::-1]


async def test_rejected_deletion_sets_replica_failure():
    lister = FakeLister({REPLICA_SETS: [OWNER], PODS: [owned_pod(OWNER, "ReplicaSet")]})
    client, recorder = AsyncMock(), Mock()
    client.delete.side_effect = bad_request("denied")
    with pytest.raises(ApiError):
        await apply(ReplicaSetController().reconcile("default/web", lister, NOW).actions, client, recorder)
    (failure,) = client.patch.call_args.args[3]["status"]["conditions"]
    assert (failure["type"], failure["reason"], failure["message"]) == ("ReplicaFailure", "FailedDelete", "denied")
    assert [call.args[0].message for call in recorder.record.call_args_list] == ["Error deleting: denied"]
