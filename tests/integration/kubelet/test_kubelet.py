"""Test one kubelet against an in-process API server on a virtual clock."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.client import LEASES, NAMESPACES, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.kubelet import Kubelet
from kube32_sim.kubelet.node.heartbeats import USAGE_REPORT_DELAY
from kube32_sim.kubelet.node_types import get_builtin_node_types
from tests.support.node_health import get_ready_condition, get_renew_time, set_node_fault
from tests.support.objects import named_pod
from tests.support.pod_cluster import PodCluster, container, sim_annotations

LATENCY = 0.5  # the default seconds until a pod starts or is removed
NODE = "bench-0"
on_linux = pytest.mark.parametrize("harness", ["linux"], indirect=True)


class KubeletHarness(PodCluster):
    """One kubelet on a cluster without controllers, with shortcuts for tests."""

    def __init__(self, cluster: Engine, node_type: str) -> None:
        super().__init__(cluster)
        self.node_type = get_builtin_node_types()[node_type]
        self.pod_memory = "32Mi" if node_type == "linux" else "32Ki"
        self.clock = cluster.clock

    async def start_kubelet(self) -> None:
        self.kubelet = Kubelet(self.client, self.clock, self.cluster.ids, NODE, self.node_type)
        self.kubelet.start()
        await self.clock.settle()

    async def run_pod(self, name: str, annotations: dict[str, str] | None = None, **spec: Any) -> None:
        """Create a pod on the node and wait for its start. Annotation keys omit their prefix."""
        requests = spec.pop("requests", {"memory": self.pod_memory})
        main = container(resources={"requests": requests, "limits": requests})
        metadata = sim_annotations(**annotations or {}) | spec.pop("metadata", {})
        await self.create(main, name=name, metadata=metadata, nodeName=NODE, **spec)
        await self.advance(LATENCY)

    async def delete(self, name: str = "p", **options: Any) -> None:
        """Delete a pod, and give the node time to remove it."""
        await super().delete(name, **options)
        await self.advance(LATENCY)

    async def phase(self, name: str) -> str:
        listed = await self.client.list(PODS, "default", field_selector=f"metadata.name={name}")
        return str(listed.items[0]["status"]["phase"]) if listed.items else "gone"

    async def node(self) -> dict[str, Any]:
        return await self.client.get(NODES, "", NODE)

    async def allocatable(self, resource: str = "memory") -> str:
        return str((await self.node())["status"]["allocatable"][resource])

    async def set_fault(self, fault: str | None) -> None:
        await set_node_fault(self.cluster, NODE, fault)
        await self.clock.settle()

    async def events(self, name: str) -> list[tuple[str, int]]:
        return sorted((event["reason"], event["count"]) for event in await self.list_events(name))


@pytest.fixture
async def harness(request: pytest.FixtureRequest) -> AsyncIterator[KubeletHarness]:
    async with Engine(clock="virtual", nodes=0, controllers="none") as cluster:
        harness = KubeletHarness(cluster, getattr(request, "param", "esp32-s3"))
        await harness.start_kubelet()
        yield harness
        await harness.kubelet.stop()


async def test_kubelet_registers_and_renews_lease_every_five_seconds(harness: KubeletHarness) -> None:
    node = await harness.node()
    assert node["metadata"]["labels"]["kube32.io/board"] == "esp32-s3"
    assert await get_renew_time(harness.cluster, NODE) == harness.clock.now()
    lease = await harness.client.get(LEASES, "kube-node-lease", NODE)
    assert lease["spec"]["leaseDurationSeconds"] == 15
    assert lease["metadata"]["ownerReferences"][0]["uid"] == node["metadata"]["uid"]
    for _ in range(20):
        await harness.clock.advance(5.0)
        assert harness.clock.now() - await get_renew_time(harness.cluster, NODE) <= 5.0


async def test_node_status_is_reported_every_ten_seconds(harness: KubeletHarness) -> None:
    for _ in range(10):
        await harness.clock.advance(10.0)
        ready = await get_ready_condition(harness.cluster, NODE)
        assert harness.clock.now() - parse_time(ready["lastHeartbeatTime"]) <= 10.0


async def test_next_report_overwrites_external_status_changes(harness: KubeletHarness) -> None:
    await harness.clock.advance(20.0)
    before = (await harness.node())["status"]
    ready = {"type": "Ready", "status": "True", "message": "says somebody"}
    for status in ({"allocatable": {"memory": "1Ki", "esp32.io/gpio": None}}, {"conditions": [ready]}):
        await harness.client.patch(NODES, "", NODE, {"status": status}, subresource="status", kind="strategic")
        await harness.clock.advance(10.0)
        after = (await harness.node())["status"]
        assert after["allocatable"] == before["allocatable"]
        assert [item["message"] for item in after["conditions"]] == [item["message"] for item in before["conditions"]]


async def test_running_pod_reduces_allocatable_after_its_status_is_written(harness: KubeletHarness) -> None:
    assert await harness.allocatable() == "288Ki"
    await harness.run_pod("a", requests={"memory": "32Ki", "esp32.io/gpio": "4"}, wait=USAGE_REPORT_DELAY)
    status = await harness.get_status("a")
    assert status["phase"] == "Running"
    assert status["podIP"] == status["hostIP"]
    assert status["hostIP"] == (await harness.node())["status"]["addresses"][0]["address"]
    assert await harness.allocatable() == "256Ki"
    assert await harness.allocatable("esp32.io/gpio") == "30"
    assert await harness.allocatable("esp.io/gpio") == "30"
    assert await harness.events("a") == [("Created", 1), ("Pulled", 1), ("Started", 1)]
    pod, node = await harness.get_pod("a"), await harness.node()
    assert int(node["metadata"]["resourceVersion"]) > int(pod["metadata"]["resourceVersion"])


async def test_idle_kubelet_does_not_rewrite_pod(harness: KubeletHarness) -> None:
    await harness.run_pod("a")
    before = (await harness.get_pod("a"))["metadata"]["resourceVersion"]
    await harness.clock.advance(120.0)
    assert (await harness.get_pod("a"))["metadata"]["resourceVersion"] == before


@on_linux
async def test_pod_ips_are_unique_and_reused(harness: KubeletHarness) -> None:
    for name in ("a", "b"):
        await harness.run_pod(name)
    first, second = [(await harness.get_status(name))["podIP"] for name in ("a", "b")]
    assert first != second
    await harness.delete("a")
    await harness.run_pod("c")
    assert (await harness.get_status("c"))["podIP"] == first


async def test_deleted_pod_is_stopped_and_removed(harness: KubeletHarness) -> None:
    await harness.run_pod("a", wait=USAGE_REPORT_DELAY)
    await harness.delete("a")
    assert await harness.phase("a") == "gone"
    assert await harness.allocatable() == "288Ki"
    assert ("Killing", 1) in await harness.events("a")


async def test_deleted_pod_remains_until_finalizer_is_removed(harness: KubeletHarness) -> None:
    await harness.run_pod("a", metadata={"finalizers": ["example.com/hold"]}, wait=USAGE_REPORT_DELAY)
    await harness.delete("a")
    assert harness.list_statuses("a")[-1] == "Failed Error:137"
    assert await harness.allocatable() == "288Ki"
    await harness.client.patch(PODS, "default", "a", {"metadata": {"finalizers": None}})
    assert await harness.phase("a") == "gone"


async def test_annotations_control_readiness_and_exit(harness: KubeletHarness) -> None:
    await harness.run_pod("a", {"run-seconds": "30", "ready-after-seconds": "10"}, restartPolicy="Never")
    for seconds, phase, ready in ((9.0, "Running", False), (1.0, "Running", True), (20.0, "Succeeded", False)):
        await harness.clock.advance(seconds)
        status = await harness.get_status("a")
        assert (status["phase"], status["containerStatuses"][0]["ready"]) == (phase, ready)
    assert await harness.allocatable() == "288Ki"


@on_linux
async def test_run_seconds_added_later_does_not_apply_retroactively(harness: KubeletHarness) -> None:
    await harness.run_pod("a", wait=100)
    patched_at = harness.clock.now()
    await harness.annotate("a", run_seconds="1", exit_code="1")
    status = await harness.get_container(name="a")
    assert status["restartCount"] == 1
    assert parse_time(status["lastState"]["terminated"]["finishedAt"]) == int(patched_at)
    assert parse_time(status["state"]["running"]["startedAt"]) == int(patched_at)


async def test_pod_in_backoff_does_not_reduce_allocatable(harness: KubeletHarness) -> None:
    await harness.run_pod("a", {"run-seconds": "2", "exit-code": "1"}, wait=2.5)
    status = await harness.get_container(name="a")
    assert status["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert await harness.allocatable() == "288Ki"
    await harness.clock.advance(9.6 + USAGE_REPORT_DELAY)
    status = await harness.get_container(name="a")
    assert status["restartCount"] == 1
    assert await harness.allocatable() == "256Ki"
    assert await harness.events("a") == [("BackOff", 1), ("Created", 2), ("Pulled", 2), ("Started", 2)]


@on_linux
async def test_pod_exceeding_free_memory_is_rejected(harness: KubeletHarness) -> None:
    await harness.run_pod("a", requests={"memory": "10Gi"})
    await harness.run_pod("b", requests={"memory": "10Gi"})
    status = await harness.get_status("b")
    assert (status["phase"], status["reason"]) == ("Failed", "OutOfmemory")
    assert status["message"].startswith("Pod was rejected: Node didn't have enough resource: memory, ")
    assert await harness.events("b") == [("OutOfmemory", 1)]
    await harness.delete("b")
    assert await harness.phase("b") == "gone"


@on_linux
async def test_resize_counts_in_admission_without_restart(harness: KubeletHarness) -> None:
    await harness.run_pod("a", requests={"memory": "32Ki"})
    resources = {"requests": {"memory": "15Gi"}, "limits": {"memory": "15Gi"}}
    await harness.patch({"containers": [container(resources=resources)]}, "resize", name="a")
    await harness.run_pod("b")
    assert await harness.phase("b") == "Failed"
    assert (await harness.get_status("a"))["containerStatuses"][0]["restartCount"] == 0


async def test_restarted_kubelet_resumes_pods(harness: KubeletHarness) -> None:
    await harness.run_pod("a", {"run-seconds": "60"}, restartPolicy="Never")
    before = await harness.get_pod("a")
    await harness.kubelet.stop()
    await harness.clock.advance(20.0)
    await harness.start_kubelet()
    assert await harness.get_pod("a") == before
    assert await harness.allocatable() == "256Ki"
    await harness.clock.advance(40.0)
    assert await harness.phase("a") == "Succeeded"


async def test_restarted_kubelet_frees_resources_of_deleted_pods(harness: KubeletHarness) -> None:
    await harness.run_pod("a", wait=USAGE_REPORT_DELAY)
    await harness.kubelet.stop()
    await harness.client.delete(PODS, "default", "a", options={"gracePeriodSeconds": 0})
    await harness.start_kubelet()
    assert await harness.allocatable() == "288Ki"


async def test_pod_deleted_before_admission_is_never_started(harness: KubeletHarness) -> None:
    await harness.kubelet.stop()
    await harness.run_pod("a")
    await harness.delete("a")
    await harness.start_kubelet()
    await harness.advance(LATENCY)
    assert await harness.phase("a") == "gone"
    assert await harness.events("a") == []


async def test_deleted_lease_is_recreated(harness: KubeletHarness) -> None:
    await harness.client.delete(LEASES, "kube-node-lease", NODE)
    await harness.clock.advance(5.0)
    assert harness.clock.now() - await get_renew_time(harness.cluster, NODE) <= 5.0


async def test_node_that_vanishes_during_a_failing_renewal_gets_no_lease(
    harness: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    update = harness.client.update

    async def update_after_the_deletion(*args: Any) -> dict[str, Any]:
        await harness.client.delete(NODES, "", NODE)
        await harness.clock.sleep(1.0)  # The kubelet's watch sees the deletion meanwhile.
        return await update(*args)

    await harness.client.delete(LEASES, "kube-node-lease", NODE)
    monkeypatch.setattr(harness.client, "update", update_after_the_deletion)
    await harness.clock.advance(10.0)
    assert (await harness.client.list(NODES)).items == []
    assert (await harness.client.list(LEASES, "kube-node-lease")).items == []


async def test_externally_modified_lease_is_renewed(harness: KubeletHarness) -> None:
    await harness.client.patch(LEASES, "kube-node-lease", NODE, {"metadata": {"labels": {"a": "b"}}})
    await harness.clock.advance(5.0)
    assert harness.clock.now() - await get_renew_time(harness.cluster, NODE) <= 5.0
    lease = await harness.client.get(LEASES, "kube-node-lease", NODE)
    assert lease["metadata"]["labels"] == {"a": "b"}


async def test_deleted_node_is_not_recreated_by_kubelet(harness: KubeletHarness) -> None:
    node = await harness.node()
    await harness.client.delete(NODES, "", NODE)
    await harness.clock.advance(60.0)
    assert (await harness.client.list(NODES)).items == []
    bare = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": NODE, "labels": node["metadata"]["labels"]}}
    await harness.client.create(NODES, "", bare | {"spec": node["spec"]})
    await harness.clock.settle()
    assert (await harness.node())["status"]["nodeInfo"] == node["status"]["nodeInfo"]
    await harness.clock.advance(5.0)
    lease = await harness.client.get(LEASES, "kube-node-lease", NODE)
    assert lease["metadata"]["ownerReferences"][0]["uid"] == (await harness.node())["metadata"]["uid"]


async def test_kubelet_is_off_while_another_client_has_its_name(harness: KubeletHarness) -> None:
    own = {"metadata": {"name": NODE}, "spec": (await harness.node())["spec"]}
    await harness.client.delete(NODES, "", NODE)
    foreign = await harness.client.create(NODES, "", {"metadata": {"name": NODE}})
    spec = {"nodeName": NODE, "containers": [{"name": "c", "image": "app"}]}
    await harness.client.create(PODS, "default", {"metadata": {"name": "p"}, "spec": spec})
    await harness.clock.advance(10.0)
    assert await harness.node() == foreign
    assert (await harness.client.get(PODS, "default", "p"))["status"]["phase"] == "Pending"
    await harness.client.delete(NODES, "", NODE)
    await harness.client.create(NODES, "", own)
    await harness.clock.advance(10.0)
    assert (await harness.client.get(PODS, "default", "p"))["status"]["phase"] == "Running"


async def test_kubelet_restores_ready_condition_immediately(harness: KubeletHarness) -> None:
    unknown = {"status": {"conditions": [{"type": "Ready", "status": "Unknown", "reason": "NodeStatusUnknown"}]}}
    await harness.client.patch(NODES, "", NODE, unknown, subresource="status", kind="strategic")
    await harness.clock.settle()
    ready = await get_ready_condition(harness.cluster, NODE)
    assert (ready["status"], ready["reason"]) == ("True", "KubeletReady")


async def test_partitioned_node_writes_nothing_until_healed(harness: KubeletHarness) -> None:
    await harness.run_pod("a", {"run-seconds": "20"}, restartPolicy="Never")
    await harness.set_fault("partitioned")
    renewed = await get_renew_time(harness.cluster, NODE)
    await harness.clock.advance(60.0)
    assert await get_renew_time(harness.cluster, NODE) == renewed
    assert await harness.phase("a") == "Running"
    await harness.set_fault(None)
    assert await get_renew_time(harness.cluster, NODE) == harness.clock.now()
    status = await harness.get_status("a")
    assert status["phase"] == "Succeeded"
    terminated = status["containerStatuses"][0]["state"]["terminated"]
    assert parse_time(terminated["finishedAt"]) - parse_time(terminated["startedAt"]) == 20
    assert await harness.allocatable() == "288Ki"


async def test_pod_deleted_during_partition_is_removed_after_healing(harness: KubeletHarness) -> None:
    await harness.run_pod("a")
    await harness.set_fault("partitioned")
    await harness.delete("a")
    await harness.clock.advance(40.0)
    assert await harness.phase("a") == "Running"
    await harness.set_fault(None)
    await harness.advance(LATENCY)
    assert await harness.phase("a") == "gone"


@on_linux
async def test_power_cycle_deletes_unfinished_pods(harness: KubeletHarness) -> None:
    await harness.run_pod("a")
    await harness.run_pod("once", {"run-seconds": "20"}, restartPolicy="Never")
    await harness.run_pod("crashing", {"run-seconds": "1", "exit-code": "1"})
    await harness.run_pod("going", terminationGracePeriodSeconds=600)
    await harness.clock.advance(7.0)
    await harness.set_fault("stopped")
    before = await harness.get_pod("a")
    await harness.delete("going")
    await harness.clock.advance(100.0)
    assert await harness.get_pod("a") == before
    assert [await harness.phase(name) for name in ("once", "crashing", "going")] == ["Running"] * 3
    await harness.set_fault(None)
    assert [await harness.phase(name) for name in ("a", "once", "crashing", "going")] == ["gone"] * 4
    assert ("Terminated", 1) in await harness.events("a")
    await harness.run_pod("large", requests={"memory": "15Gi"})
    assert await harness.phase("large") == "Running"


async def test_power_cycle_keeps_finished_pods_and_starts_new_ones(harness: KubeletHarness) -> None:
    await harness.run_pod("done", {"run-seconds": "1"}, restartPolicy="Never")
    await harness.run_pod("refused", requests={"memory": "1Mi"})
    await harness.clock.advance(5.0)
    ended = [await harness.get_pod(name) for name in ("done", "refused")]
    await harness.set_fault("stopped")
    await harness.clock.advance(60.0)
    await harness.run_pod("new", {"run-seconds": "5"}, restartPolicy="Never", wait=60.0)
    assert await harness.phase("new") == "Pending"
    await harness.set_fault(None)
    assert [await harness.get_pod(name) for name in ("done", "refused")] == ended
    status = await harness.get_container(name="new")
    assert parse_time(status["state"]["running"]["startedAt"]) == int(harness.clock.now())
    await harness.clock.advance(5.0)
    assert await harness.phase("new") == "Succeeded"


@on_linux
async def test_power_cycle_fails_pod_held_by_finalizer(harness: KubeletHarness) -> None:
    await harness.run_pod("a", metadata={"finalizers": ["example.com/hold"]}, wait=7.0)
    stopped_at = harness.clock.now()
    await harness.set_fault("stopped")
    await harness.clock.advance(100.0)
    await harness.set_fault(None)
    pod = await harness.get_pod("a")
    assert pod["metadata"]["deletionTimestamp"]
    assert (pod["status"]["phase"], pod["status"]["reason"]) == ("Failed", "Terminated")
    terminated = pod["status"]["containerStatuses"][0]["state"]["terminated"]
    assert (terminated["exitCode"], parse_time(terminated["finishedAt"])) == (255, int(stopped_at))
    await harness.run_pod("large", requests={"memory": "15Gi"})
    assert await harness.phase("large") == "Running"


@on_linux
async def test_partition_after_power_cycle_delays_pod_deletion(harness: KubeletHarness) -> None:
    await harness.run_pod("a")
    await harness.set_fault("stopped")
    await harness.clock.advance(30.0)
    await harness.set_fault("partitioned")
    await harness.clock.advance(30.0)
    assert await harness.phase("a") == "Running"
    await harness.set_fault(None)
    assert await harness.phase("a") == "gone"


async def test_force_deleted_pod_frees_resources(harness: KubeletHarness) -> None:
    """Eviction clears spec.nodeName, which the kubelet's watch also sees as a deletion."""
    await harness.run_pod("a", wait=USAGE_REPORT_DELAY)
    await harness.delete("a", gracePeriodSeconds=0)
    assert await harness.allocatable() == "288Ki"


async def test_pods_are_removed_in_terminating_namespace(harness: KubeletHarness) -> None:
    await harness.client.create(NAMESPACES, "", {"metadata": {"name": "short"}})
    await harness.client.create(PODS, "short", named_pod("a", nodeName=NODE))
    await harness.advance(LATENCY)
    await harness.client.delete(NAMESPACES, "", "short")
    await harness.client.delete(PODS, "short", "a")
    await harness.advance(LATENCY)
    assert (await harness.client.list(PODS, "short")).items == []


async def annotation_warnings(harness: KubeletHarness, name: str) -> list[tuple[str, int]]:
    """Return the annotation name and count of each InvalidAnnotation event."""
    warnings = await harness.list_events(name, "InvalidAnnotation")
    assert all(event["type"] == "Warning" for event in warnings)
    return [(event["message"].split()[1].removeprefix("sim.kube32.io/"), event["count"]) for event in warnings]


@pytest.mark.usefixtures("allow_invalid_sim_annotations")
async def test_invalid_pod_annotations_are_reported_once(harness: KubeletHarness) -> None:
    await harness.run_pod("a", {"run-seconds": "soon", "run-secs": "1", "log": "x"})
    expected = [("run-seconds", 1), ("run-secs", 1)]
    assert sorted(await annotation_warnings(harness, "a")) == sorted(expected)
    await harness.annotate("a", exit_code="ok")
    await harness.clock.advance(60.0)
    await harness.kubelet.stop()
    await harness.start_kubelet()
    await harness.clock.advance(60.0)
    assert sorted(await annotation_warnings(harness, "a")) == sorted([*expected, ("exit-code", 1)])


@pytest.mark.usefixtures("allow_invalid_sim_annotations")
async def test_invalid_node_annotations_are_reported_unless_node_is_stopped(harness: KubeletHarness) -> None:
    await harness.set_fault("broken")
    await harness.clock.advance(30.0)
    assert await annotation_warnings(harness, NODE) == [("fault", 1)]
    await harness.set_fault("stopped")
    unknown = {"metadata": {"annotations": {"sim.kube32.io/colour": "red"}}}
    await harness.client.patch(NODES, "", NODE, unknown)
    await harness.clock.advance(30.0)
    assert await annotation_warnings(harness, NODE) == [("fault", 1)]
    await harness.set_fault(None)
    assert sorted(await annotation_warnings(harness, NODE)) == [("colour", 1), ("fault", 1)]
