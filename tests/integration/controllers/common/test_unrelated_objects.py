"""Check that a reconciliation does not decode the pods and nodes that it does not need."""

import pytest
from kube32_controllers.common.pod_garbage_collector import PodGarbageCollector
from kube32_controllers.common.volume_protection import ClaimProtectionController
from kube32_controllers.kube32.daemonset import Kube32DaemonSetController
from kube32_controllers.upstream.daemonset.controller import DaemonSetController
from kube32_controllers.upstream.volume.binder import ScheduledPodVolumeBinder

from kube32_sim.client import CLAIMS, DAEMONSETS, PODS
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.storage.objects import StoredObject
from tests.support import objects


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("create_controller", "key", "expected"),
    [
        (ClaimProtectionController, "default/files", {"p"}),
        (ScheduledPodVolumeBinder, "default/files", {"p", "linux-0"}),
        (DaemonSetController, "default/agent", set()),
        (Kube32DaemonSetController, "default/agent", set()),
        (lambda: PodGarbageCollector(terminated_threshold=1), "finished", {"done-1"}),
    ],
)
async def test_reconcile_decodes_only_the_pods_and_nodes_it_needs(sim, monkeypatch, create_controller, key, expected):
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "files"}}]
    template = objects.pod_template("agent", nodeSelector={"matches": "nothing"})
    await sim.create(DAEMONSETS, objects.workload("agent", template=template))
    await sim.create(CLAIMS, objects.claim_manifest("files", storageClassName="manual"))
    await sim.create(PODS, objects.pod_manifest(volumes=volumes, nodeName="linux-0"))
    await sim.delete(CLAIMS, "files")
    for name in ("done-1", "done-2"):
        await sim.create(PODS, objects.pod(name))
        await sim.client.patch(PODS, "default", name, {"status": {"phase": "Succeeded"}}, subresource="status")
    controller, lister = create_controller(), StoreLister(sim.cluster.store)
    for resource in controller.watches:
        for obj in lister.list(resource):
            list(controller.map_to_keys(resource, obj, lister))

    decoded, decode = [], StoredObject.get_object
    monkeypatch.setattr(StoredObject, "get_object", lambda stored: decoded.append(stored) or decode(stored))
    controller.reconcile(key, lister, sim.cluster.clock.now())
    assert {stored.name for stored in decoded if stored.group_resource[1] in ("pods", "nodes")} == expected
