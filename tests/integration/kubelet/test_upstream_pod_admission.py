"""Test which pods a kubelet admits and starts under the `kubernetes` profile."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS, RUNS_AS
from kube32_sim.client import CLAIMS, CONFIG_MAPS, EVENTS, NAMESPACES, NODES, PODS, Resource
from kube32_sim.kubelet.pods.missing_objects import CERTIFICATES
from tests.integration.controllers.upstream_cluster import (
    UpstreamCluster,
    patch_node,
    pods,
    start_with_volume,
    upstream_cluster,
)
from tests.support.crd_objects import crd
from tests.support.objects import claim_manifest, config_map, container, pod


@pytest.fixture
async def sim():
    async with upstream_cluster() as sim:
        yield sim


@pytest.mark.parametrize(("runs_as", "cpu"), [("linux", "4"), ("{}", "64")])
async def test_annotation_gives_hand_written_node_a_kubelet(sim: UpstreamCluster, runs_as: str, cpu: str) -> None:
    metadata = {"name": "big", "labels": {"size": "big"}, "annotations": {RUNS_AS: runs_as}}
    await sim.create(
        NODES, {"metadata": metadata, "status": {"capacity": {"cpu": "64", "memory": "1Ti", "pods": "10"}}}, wait=60
    )
    await sim.create(
        PODS, pod("p", requests={"cpu": cpu, "memory": "1Gi"}, spec={"nodeSelector": {"size": "big"}}), wait=1
    )
    assert (await pods(sim))["p"]["status"]["phase"] == "Running"


async def test_pod_waits_for_required_volume_sources(sim: UpstreamCluster) -> None:
    missing: dict[str, JsonObject] = {
        'configmap "c" not found': {"configMap": {"name": "c"}},
        'secret "s" not found': {"projected": {"sources": [{"secret": {"name": "s"}}]}},
        "non-existent config key: k": {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "k", "path": "k"}]}},
        'persistentvolumeclaims "c" not found': {"persistentVolumeClaim": {"claimName": "c"}},
    }
    for number, (message, volume) in enumerate(missing.items()):
        status = await start_with_volume(sim, volume, f"p{number}")
        assert status["containerStatuses"][0]["state"] == {"waiting": {"reason": "ContainerCreating"}}
        events = await sim.client.list(EVENTS, field_selector=f"reason=FailedMount,involvedObject.name=p{number}")
        assert events.items[0]["message"].endswith(message)
    await start_with_volume(sim, {"secret": {"secretName": "s", "optional": True}}, "optional")
    async with sim.cluster.copy() as copied:
        copy = UpstreamCluster(copied)
        await copy.advance(1)
        await copy.client.create(CONFIG_MAPS, "default", config_map("c"))
        await copy.client.delete(PODS, "default", "p3")
        await copy.advance(2)
        assert set(await pods(copy, "status.phase=Running")) == {"optional", "p0"}
        assert set(await pods(copy, "status.phase!=Running")) == {"p1", "p2"}


async def test_certificate_secret_is_assumed_to_exist_unless_namespace_opts_out(sim: UpstreamCluster) -> None:
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    spec = crd(schema, group="cert-manager.io", names={"plural": "certificates", "kind": "Certificate"})["spec"]
    crds = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    await sim.client.create(crds, "", {"metadata": {"name": "certificates.cert-manager.io"}, "spec": spec})
    certificate = {"apiVersion": "cert-manager.io/v1", "kind": "Certificate", "spec": {"secretName": "tls"}}
    await sim.client.create(CERTIFICATES, "default", {**certificate, "metadata": {"name": "c"}})
    cases = [(None, "tls", "Running"), (None, "s", "Pending"), ("false", "tls", "Pending"), ("true", "s", "Running")]
    for number, (override, secret, phase) in enumerate(cases):
        await sim.client.patch(NAMESPACES, "", "default", {"metadata": {"annotations": {ASSUME_SECRETS: override}}})
        assert (await start_with_volume(sim, {"secret": {"secretName": secret}}, f"p{number}"))["phase"] == phase


async def test_pod_waits_for_its_own_bound_ephemeral_claim(sim: UpstreamCluster) -> None:
    claim = claim_manifest("foreign-v", storageClassName="none")
    await sim.client.create(CLAIMS, "default", claim)
    held = {"name": "deleted-v", "finalizers": ["example.com/hold"]}
    await sim.client.create(CLAIMS, "default", claim | {"metadata": held})
    await sim.client.delete(CLAIMS, "default", "deleted-v")
    for name, message in {"own": "is not bound", "foreign": "(pod is not owner)", "deleted": "being deleted"}.items():
        status = await start_with_volume(sim, {"ephemeral": {"volumeClaimTemplate": {"spec": claim["spec"]}}}, name)
        assert (status["phase"], "hostIP" in status, "podIP" in status) == ("Pending", True, False)
        events = await sim.client.list(EVENTS, field_selector=f"reason=FailedMount,involvedObject.name={name}")
        assert events.items[-1]["message"].endswith(message)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"resources": {"requests": {"cpu": "2001m"}}}, "OutOfcpu"),
        ({"resources": {"requests": {"ephemeral-storage": "51Gi"}}}, "OutOfephemeral-storage"),
        ({"ports": [{"containerPort": 80, "hostPort": 80}]}, "NodePorts"),
    ],
)
async def test_kubelet_rejects_pod_while_another_holds_its_resources(
    sim: UpstreamCluster, fields: JsonObject, reason: str
) -> None:
    spec = {"nodeName": "linux-0", "containers": [container(**fields)]}
    for name in ("a", "b"):
        await sim.client.create(PODS, "default", pod(name, spec=spec))
    await sim.cluster.settle()
    await sim.client.delete(PODS, "default", "a")
    await sim.create(PODS, pod("c", spec=spec), wait=1)
    statuses = [item["status"] for item in (await pods(sim)).values()]
    assert [(status["phase"], status.get("reason")) for status in statuses] == [("Failed", reason), ("Running", None)]


async def test_kubelet_enforces_node_affinity_and_pod_limit(sim: UpstreamCluster) -> None:
    metadata = {"name": "n", "annotations": {RUNS_AS: "{}"}}
    await sim.client.create(NODES, "", {"metadata": metadata, "status": {"capacity": {"pods": "1"}}})
    terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "k", "operator": "Exists"}]}]}
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    specs: list[JsonObject] = [{"nodeSelector": {"k": "v"}}, {"affinity": affinity}, {}, {}]
    for number, spec in enumerate(specs):
        await sim.create(PODS, pod(f"p{number}", spec={"nodeName": "n", **spec}), wait=1)
    reasons = [item["status"].get("reason") for item in (await pods(sim)).values()]
    assert reasons == ["NodeAffinity", "NodeAffinity", None, "OutOfpods"]


@pytest.mark.parametrize("resource", ["example.com/gpu", "esp32.io/uart"])
async def test_allocatable_follows_extended_resource_in_capacity(sim: UpstreamCluster, resource: str) -> None:
    spec = {"containers": [container(resources={"limits": {resource: "1", "memory": "1Gi"}})]}
    for name in ("a", "b", "c"):
        await sim.client.create(PODS, "default", pod(name, spec=spec))
    for amount, running in (("1", 1), ("2", 2), (None, 2)):
        await patch_node(sim, status={"capacity": {resource: amount}})
        await sim.advance(15)
        allocatable = (await sim.client.get(NODES, "", "linux-0"))["status"]["allocatable"]
        assert (allocatable.get(resource), allocatable["memory"]) == (amount, "15Gi")
        assert len(await pods(sim, "status.phase=Running")) == running
