"""Test CSI volumes from claim to node: provisioning, scheduling, attachment and expansion."""

import kubernetes
import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.csi import SIMULATED_DRIVER
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import (
    CLAIMS,
    CSI_DRIVERS,
    EVENTS,
    EXPLANATIONS,
    NODES,
    PODS,
    STORAGE_CLASSES,
    VOLUME_ATTACHMENTS,
    VOLUMES,
    Resource,
)
from kube32_sim.options import OptionError, ServeOptions
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL
from kube32_sim.scheduler.interface import SELECTED_NODE
from tests.integration.controllers.upstream_cluster import upstream_cluster
from tests.support import objects
from tests.support.objects import claim_manifest

CAPACITIES = Resource("storage.k8s.io", "v1", "csistoragecapacities")
HOST_PORTS = [{"containerPort": 80, "hostPort": 80}]
GROWN = {"requests": {"storage": "2Gi"}}


def storage_class(provisioner=SIMULATED_DRIVER, **fields):
    defaults = {"provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": True}
    return {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "disk"}} | defaults | fields


def consumer(name, node="", claim="data", ports=(), **spec):
    if node:
        spec["nodeSelector"] = {HOSTNAME_LABEL: node}
    container = objects.container(volumeMounts=[{"name": "v", "mountPath": "/data"}], ports=list(ports))
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]
    return objects.named_pod(name, containers=[container], volumes=volumes, **spec)


async def create_claim(sim, provisioner=SIMULATED_DRIVER, **spec):
    await sim.create(STORAGE_CLASSES, storage_class(provisioner), wait=0)
    await sim.create(CLAIMS, claim_manifest("data", storageClassName="disk", **spec), wait=0)


async def list_messages(sim, reason):
    return [event["message"] for event in (await sim.read(EVENTS)).values() if event["reason"] == reason]


async def list_nodes_with(sim, field):
    return [name for name, status in (await sim.read(NODES, "status")).items() if field in status]


async def read_pod_nodes(sim):
    return {name: spec.get("nodeName") for name, spec in (await sim.read(PODS, "spec")).items()}


async def test_volume_is_provisioned_attached_detached_and_deleted(sim):
    await create_claim(sim)
    await sim.create(PODS, consumer("a", "linux-1"), wait=0.5)  # the start latency
    assert await sim.phases(PODS) == {"a": "Running"}
    (name,) = await sim.read(VOLUMES)
    status = (await sim.read(NODES, "status"))["linux-1"]
    unique_name = f"kubernetes.io/csi/{SIMULATED_DRIVER}^{name}"
    assert status["volumesAttached"] == [{"name": unique_name, "devicePath": ""}]
    assert status["volumesInUse"] == [unique_name]
    assert list((await sim.read(VOLUME_ATTACHMENTS, "status")).values()) == [{"attached": True}]
    assert not {"FailedMount", "FailedScheduling"} & await sim.reasons()
    await sim.delete(CLAIMS, "data")
    await sim.delete(PODS, "a")
    assert await sim.read(VOLUME_ATTACHMENTS) == await sim.read(VOLUMES) == {}
    assert await list_nodes_with(sim, "volumesAttached") == await list_nodes_with(sim, "volumesInUse") == []


async def test_pod_waits_for_an_external_attacher():
    async with upstream_cluster(controllers="*,-csi-attacher") as sim:
        await create_claim(sim)
        await sim.create(PODS, consumer("a"), wait=121)
        assert await sim.phases(PODS) == {"a": "Pending"}
        (message,) = await list_messages(sim, "FailedAttachVolume")
        assert "timed out waiting for external-attacher" in message
        (name,) = await sim.read(VOLUME_ATTACHMENTS)
        await sim.client.patch(VOLUME_ATTACHMENTS, "", name, {"status": {"attached": True}}, subresource="status")
        await sim.advance(0)
        assert await sim.phases(PODS) == {"a": "Running"}


async def test_why_names_the_volume_step_that_a_pod_waits_for(sim):
    async def explain(name):
        return (await sim.client.create(EXPLANATIONS, "", {"spec": {"pod": {"name": name}}}))["status"]

    await create_claim(sim)
    await sim.create(STORAGE_CLASSES, storage_class("disk.example.com", metadata={"name": "external"}))
    await sim.create(CLAIMS, claim_manifest("unbound", storageClassName="external"))
    for pod in (consumer("a", "linux-0"), consumer("b", "linux-1"), consumer("c", "linux-0", claim="unbound")):
        await sim.create(PODS, pod)
    assert (await explain("a")).keys().isdisjoint({"notes", "problems"})
    assert "Multi-Attach error" in (await explain("b"))["problems"][0]
    assert (await explain("c"))["nodes"][0]["reason"].endswith("PersistentVolumeClaims to be bound: unbound")
    assert "--storage-provisioner disk.example.com" in (await explain("c"))["problems"][0]


async def test_pod_that_bypasses_the_scheduler_cannot_mount_the_volume_of_another_node(sim):
    await sim.create(CLAIMS, claim_manifest("data"))
    await sim.create(PODS, consumer("a", "linux-0"))
    await sim.create(PODS, consumer("b", nodeName="linux-1"))
    assert await sim.phases(PODS) == {"a": "Running", "b": "Pending"}
    (message,) = await list_messages(sim, "FailedMount")
    assert message.startswith("MountVolume.NodeAffinity check failed")


async def test_block_volume_cannot_be_mounted_as_a_file_system(sim):
    await create_claim(sim, volumeMode="Block")
    await sim.create(PODS, consumer("a"))
    assert await sim.phases(PODS) == {"a": "Pending"}
    (message,) = await list_messages(sim, "FailedMount")
    assert message.endswith("volume v has volumeMode Block, but is specified in volumeMounts")


async def test_driver_can_opt_out_of_attachment(sim):
    await sim.create(CSI_DRIVERS, {"metadata": {"name": SIMULATED_DRIVER}, "spec": {"attachRequired": False}})
    await create_claim(sim)
    await sim.create(PODS, consumer("a"))
    assert await sim.phases(PODS) == {"a": "Running"}
    assert await sim.read(VOLUME_ATTACHMENTS) == {}


@pytest.mark.parametrize(("mode", "phase"), [("ReadWriteOnce", "Pending"), ("ReadWriteMany", "Running")])
async def test_only_shared_volume_is_attached_to_two_nodes(sim, mode, phase):
    await create_claim(sim, accessModes=[mode])
    await sim.create(PODS, consumer("a", "linux-0"))
    await sim.create(PODS, consumer("b", "linux-1"))
    assert await sim.phases(PODS) == {"a": "Running", "b": phase}
    errors = [
        f'Multi-Attach error for volume "{name}" Volume is already used by pod(s) a' for name in await sim.read(VOLUMES)
    ]
    assert await list_messages(sim, "FailedAttachVolume") == (errors if phase == "Pending" else [])
    await sim.delete(PODS, "a")
    assert await sim.phases(PODS) == {"b": "Running"}
    assert await list_nodes_with(sim, "volumesAttached") == ["linux-1"]


@pytest.mark.parametrize("out_of_service", [False, True])
async def test_volume_leaves_a_dead_node_after_six_minutes_or_once_it_is_out_of_service(sim, out_of_service):
    await create_claim(sim)
    await sim.create(PODS, consumer("a", "linux-0"))
    await sim.client.patch(NODES, "", "linux-0", {"metadata": {"annotations": {FAULT: "stopped"}}})
    await sim.advance(1)
    await sim.delete(PODS, "a", gracePeriodSeconds=0)
    await sim.create(PODS, consumer("b", "linux-1"), wait=100 if out_of_service else 345)
    assert await sim.phases(PODS) == {"b": "Pending"}
    if out_of_service:
        taints = [{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]
        await sim.client.patch(NODES, "", "linux-0", {"spec": {"taints": taints}})
    await sim.advance(10)
    assert await sim.phases(PODS) == {"b": "Running"}


async def test_pod_that_waits_for_attachment_can_be_deleted(sim):
    await create_claim(sim)
    await sim.create(PODS, consumer("a", "linux-0"))
    await sim.create(PODS, consumer("b", "linux-1"))
    await sim.delete(PODS, "b")
    assert await sim.phases(PODS) == {"a": "Running"}
    assert await list_nodes_with(sim, "volumesInUse") == ["linux-0"]


async def test_attachment_survives_a_restart(tmp_path):
    store = f"sqlite:{tmp_path}/db"
    async with upstream_cluster(store=store) as sim:
        await create_claim(sim)
        await sim.create(PODS, consumer("a", "linux-0"))
        before = await sim.read(VOLUME_ATTACHMENTS)
    async with upstream_cluster(store=store) as sim:
        await sim.advance(10)
        assert await sim.read(VOLUME_ATTACHMENTS) == before
        assert await list_nodes_with(sim, "volumesInUse") == ["linux-0"]
        await sim.delete(PODS, "a")
        assert await sim.read(VOLUME_ATTACHMENTS) == {}


@pytest.mark.parametrize("mode", ["WaitForFirstConsumer", "Immediate"])
async def test_volume_stays_in_an_allowed_zone(sim, mode):
    for node, zone in (("linux-0", "a"), ("linux-1", "b")):
        await sim.client.patch(NODES, "", node, {"metadata": {"labels": {ZONE_LABEL: zone}}})
    allowed = [{"matchLabelExpressions": [{"key": ZONE_LABEL, "values": ["b", "c"]}]}]
    await sim.create(STORAGE_CLASSES, storage_class(volumeBindingMode=mode, allowedTopologies=allowed))
    await sim.create(CLAIMS, claim_manifest("data", storageClassName="disk"))
    await sim.create(PODS, consumer("a"))
    assert await read_pod_nodes(sim) == {"a": "linux-1"}
    (term,) = (await sim.read(VOLUMES, "spec", "nodeAffinity", "required", "nodeSelectorTerms", 0)).values()
    assert term == {"matchExpressions": [{"key": ZONE_LABEL, "operator": "In", "values": ["b"]}]}


async def test_pod_waits_for_storage_capacity(sim):
    await sim.create(CSI_DRIVERS, {"metadata": {"name": SIMULATED_DRIVER}, "spec": {"storageCapacity": True}})
    await create_claim(sim)
    await sim.create(PODS, consumer("a"))
    assert "2 node(s) did not have enough free storage" in (await list_messages(sim, "FailedScheduling"))[0]
    topology = {"matchLabels": {HOSTNAME_LABEL: "linux-1"}}
    capacity = {"metadata": {"name": "c"}, "storageClassName": "disk", "nodeTopology": topology, "capacity": "1Gi"}
    await sim.client.create(CAPACITIES, "kube-system", capacity)
    await sim.advance(1)
    assert await read_pod_nodes(sim) == {"a": "linux-1"}


async def test_pod_that_waits_for_its_volume_holds_its_node_until_the_timeout(sim):
    await create_claim(sim, "disk.example.com")
    for name in ("a", "b"):
        await sim.create(PODS, consumer(name, "linux-0", ports=HOST_PORTS))
    await sim.client.patch(PODS, "default", "a", {"metadata": {"labels": {"edited": "yes"}}})
    await sim.advance(1)
    (message,) = await list_messages(sim, "FailedScheduling")
    assert "didn't have free ports" in message
    await sim.advance(600)
    timeout = 'running PreBind plugin "VolumeBinding": binding volumes: context deadline exceeded'
    assert timeout in await list_messages(sim, "FailedScheduling")
    assert await read_pod_nodes(sim) == {"a": None, "b": None}


async def test_pod_that_waits_for_its_volume_can_be_preempted(sim):
    await create_claim(sim, "disk.example.com")
    await sim.create(PODS, consumer("a", "linux-0", ports=HOST_PORTS))
    await sim.create(PODS, consumer("b", "linux-0", ports=HOST_PORTS, priorityClassName="system-node-critical"))
    assert list(await sim.read(PODS)) == ["b"]


async def test_pod_is_scheduled_again_if_the_provisioner_rejects_its_node(sim):
    await create_claim(sim, "disk.example.com")
    await sim.create(PODS, consumer("a"))
    await sim.client.patch(CLAIMS, "default", "data", {"metadata": {"annotations": {SELECTED_NODE: None}}})
    await sim.advance(1)
    (message,) = await list_messages(sim, "FailedScheduling")
    assert message.endswith('provisioning failed for PVC "data"')
    assert await sim.read(CLAIMS, "metadata", "annotations", SELECTED_NODE) == {"data": "linux-0"}


async def test_pod_is_bound_once_an_external_provisioner_creates_its_volume(sim):
    await create_claim(sim, "disk.example.com")
    await sim.create(PODS, consumer("a"))
    claim = (await sim.read(CLAIMS, "metadata"))["data"]
    spec = {
        "storageClassName": "disk",
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "csi": {"driver": "disk.example.com", "volumeHandle": "h"},
        "claimRef": {field: claim[field] for field in ("namespace", "name", "uid")},
    }
    await sim.create(VOLUMES, {"metadata": {"name": "v"}, "spec": spec})
    assert await read_pod_nodes(sim) == {"a": claim["annotations"][SELECTED_NODE]}
    assert await sim.phases(PODS) == {"a": "Running"}
    await sim.patch(CLAIMS, "data", resources=GROWN)
    assert await sim.read(VOLUMES, "spec", "capacity", "storage") == {"v": "1Gi"}
    assert {"ExternalExpanding", "ResizerNotSimulated"} <= await sim.reasons()


@pytest.mark.parametrize(
    ("provisioner", "option"),
    [("ebs.csi.aws.com", "ebs.csi.aws.com"), ("kubernetes.io/aws-ebs", "ebs.csi.aws.com"), ("example.com/nfs", "*")],
)
async def test_named_provisioner_is_simulated(provisioner, option):
    async with upstream_cluster(storage_provisioners=[option]) as sim:
        await create_claim(sim, provisioner)
        await sim.create(PODS, consumer("a"))
        assert await sim.phases(PODS) == {"a": "Running"}
        await sim.delete(PODS, "a")
        await sim.delete(CLAIMS, "data")
        assert await sim.read(VOLUMES) == {}


@pytest.mark.parametrize(
    "options", [{"storage_provisioners": ["a"]}, {"profile": "kubernetes", "storage_provisioners": ["a,b"]}]
)
def test_unusable_provisioner_option_is_rejected(options):
    with pytest.raises(OptionError, match="--storage-provisioner"):
        ServeOptions(**options)


def test_claim_for_an_unknown_provisioner_gets_a_warning_and_an_event(caplog):
    remedy = "use --storage-provisioner disk.example.com"
    with Cluster(profile="kubernetes", clock="virtual", nodes=0) as cluster:
        cluster.apply([storage_class("disk.example.com", volumeBindingMode="Immediate"), claim_manifest("local")])
        assert not caplog.text
        cluster.apply([claim_manifest("data", storageClassName="disk")])
        cluster.advance(1)
        assert remedy in caplog.text
        assert any(remedy in event["message"] for event in cluster.list("events"))


def test_ignored_data_source_and_attributes_class_change_get_warnings(caplog):
    source = {"kind": "PersistentVolumeClaim", "name": "missing"}
    with Cluster(profile="kubernetes", clock="virtual", nodes=0) as cluster:
        cluster.apply(storage_class(volumeBindingMode="Immediate"))
        cluster.apply(claim_manifest("data", storageClassName="disk", dataSource=source))
        assert "ignores the data source PersistentVolumeClaim missing" in caplog.text
        cluster.apply(claim_manifest("tuned", storageClassName="disk", volumeAttributesClassName="missing"))
        assert "VolumeAttributesClass missing does not exist" in caplog.text
        cluster.advance(1)
        assert [event["reason"] for event in cluster.list("events")].count("NotSimulated") == 2
        cluster.patch("pvc/data", {"spec": {"volumeAttributesClassName": "fast"}})
        assert "does not modify volumes" in caplog.text


async def test_expansion_finishes_once_a_pod_mounts_the_volume(sim):
    await create_claim(sim)
    await sim.create(PODS, consumer("a"))
    await sim.delete(PODS, "a")
    await sim.patch(CLAIMS, "data", resources=GROWN)
    assert list((await sim.read(VOLUMES, "spec", "capacity", "storage")).values()) == ["2Gi"]
    status = (await sim.read(CLAIMS, "status"))["data"]
    assert status["capacity"] == {"storage": "1Gi"}
    assert status["conditions"][-1]["type"] == "FileSystemResizePending"
    await sim.create(PODS, consumer("b"))
    status = (await sim.read(CLAIMS, "status"))["data"]
    assert status["capacity"] == status["allocatedResources"] == {"storage": "2Gi"}
    assert not status.keys() & {"conditions", "allocatedResourceStatuses"}
    assert {"ExternalExpanding", "Resizing", "FileSystemResizeSuccessful"} <= await sim.reasons()


async def test_default_class_does_not_allow_expansion(sim):
    await sim.create(CLAIMS, claim_manifest("data"))
    await sim.create(PODS, consumer("a"))
    with pytest.raises(ApiError, match="must support resize"):
        await sim.patch(CLAIMS, "data", resources=GROWN)


def test_official_client_reads_every_object_of_the_storage_components():
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        claims = [claim_manifest(name, storageClassName="disk") for name in ("data", "idle")]
        cluster.apply([storage_class(), *claims, consumer("a", "linux-0"), consumer("done", claim="idle")])
        cluster.advance(1)
        cluster.apply([consumer("b", "linux-1")])
        cluster.delete("pod/done")
        cluster.advance(5)
        for name in ("data", "idle"):
            cluster.patch(f"pvc/{name}", {"spec": {"resources": GROWN}})
        cluster.advance(1)
        with kubernetes.config.new_client_from_config(cluster.kubeconfig) as client:
            core = kubernetes.client.CoreV1Api(client)
            assert core.list_node().items[0].status.volumes_attached
            assert core.list_namespaced_persistent_volume_claim("default").items[1].status.conditions
            assert len(core.list_persistent_volume().items) == len(core.list_namespaced_pod("default").items) == 2
            assert kubernetes.client.StorageV1Api(client).list_volume_attachment().items[0].status.attached
            reasons = {event.reason for event in core.list_event_for_all_namespaces().items}
            assert {"FailedAttachVolume", "SuccessfulAttachVolume", "FileSystemResizeSuccessful"} <= reasons
