"""Test that a firmware gets what its traits say, also in combinations that no release has."""

from dataclasses import replace

import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.controller_table import CONTROLLERS
from kube32_sim.options import FIRMWARES, KUBE32_TRAITS, KUBERNETES_TRAITS, Capability
from tests.support.objects import pod, pod_template, service, with_kind

RELEASE = FIRMWARES["0.2"]
WEB_POD = with_kind("Pod", pod("web", labels={"app": "web"}))


@pytest.fixture
def start_with_traits(monkeypatch):
    def start(*added: Capability, **changes):
        traits = replace(RELEASE.traits, capabilities=RELEASE.traits.capabilities.union(added), **changes)
        monkeypatch.setitem(FIRMWARES, "0.2", replace(RELEASE, traits=traits))
        return Cluster(firmware="0.2", clock="virtual", board="generic")

    return start


def list_rows(traits):
    return [row for row in CONTROLLERS if row.is_present(traits)]


@pytest.mark.parametrize("traits", [KUBE32_TRAITS, RELEASE.traits, KUBERNETES_TRAITS])
def test_no_controller_is_selected_by_the_kind_of_system(traits):
    assert list_rows(replace(traits, has_firmware=not traits.has_firmware)) == list_rows(traits)


@pytest.mark.parametrize("capability", Capability)
def test_each_capability_adds_controllers(capability):
    without, only = (replace(KUBE32_TRAITS, capabilities=frozenset(each)) for each in ((), (capability,)))
    assert {row.name for row in list_rows(only)} > {row.name for row in list_rows(without)}


@pytest.mark.parametrize("trait", ["has_upstream_workloads", "has_upstream_node_lifecycle", "computes_endpoints"])
def test_other_controllers_take_over_the_work(trait):
    rows = list_rows(replace(KUBE32_TRAITS, **{trait: not getattr(KUBE32_TRAITS, trait)}))
    names = [row.name for row in rows]
    assert rows != list_rows(KUBE32_TRAITS)
    assert set(names) >= {row.name for row in list_rows(KUBE32_TRAITS)}
    assert len(set(names)) == len(names)


def test_endpoints_that_are_not_computed_are_stored(start_with_traits):
    with start_with_traits(computes_endpoints=False) as cluster:
        cluster.apply([WEB_POD, with_kind("Service", service("web", {"app": "web"}))])
        cluster.advance("10s")
        (subset,) = cluster.get("endpoints/web")["subsets"]
        assert [address["targetRef"]["name"] for address in subset["addresses"]] == ["web"]


def test_persistent_volumes_are_bound_on_boards(start_with_traits):
    access = {"accessModes": ["ReadWriteOnce"], "storageClassName": "manual"}
    volume = {"capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}, **access}
    claim = {"resources": {"requests": {"storage": "1Gi"}}, **access}
    with start_with_traits(Capability.PERSISTENT_VOLUMES) as cluster:
        for kind, spec in (("PersistentVolume", volume), ("PersistentVolumeClaim", claim)):
            cluster.apply({"apiVersion": "v1", "kind": kind, "metadata": {"name": "data"}, "spec": spec})
        cluster.advance("10s")
        assert cluster.get("pvc/data")["spec"]["volumeName"] == "data"


def test_replication_controller_gets_pods_on_boards(start_with_traits):
    spec = {"replicas": 2, "template": pod_template("web")}
    with start_with_traits(Capability.REPLICATION_CONTROLLERS) as cluster:
        cluster.apply({"apiVersion": "v1", "kind": "ReplicationController", "metadata": {"name": "web"}, "spec": spec})
        cluster.advance("10s")
        assert cluster.get("rc/web")["status"]["readyReplicas"] == 2


@pytest.mark.parametrize(("is_upstream", "is_evicted"), [(False, True), (True, False)])
def test_upstream_node_lifecycle_evicts_nothing_if_every_node_has_failed(start_with_traits, is_upstream, is_evicted):
    with start_with_traits(has_upstream_node_lifecycle=is_upstream) as cluster:
        cluster.apply(WEB_POD)
        for node in ("esp32-node-01", "esp32-node-02"):
            cluster.fault(node, "stopped")
        cluster.advance("10m")
        web = cluster.get("pod/web")
        assert ("nodeName" not in web["spec"] or "deletionTimestamp" in web["metadata"]) is is_evicted
