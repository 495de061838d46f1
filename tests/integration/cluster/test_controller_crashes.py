"""Test that an exception in a controller, a scheduler or a kubelet is a crash, and that an expected failure is not."""

import asyncio
import threading
from dataclasses import replace
from unittest.mock import Mock

import pytest
from kube32_controllers.common.scheduler import Scheduler

from kube32_sim import BackgroundTaskError, Cluster
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.remote_command import RemoteCommandError
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import DEPLOYMENTS, NODES, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.controller_manager import ControllerManager
from kube32_sim.cluster.controller_table import CONTROLLERS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.fault_kinds import API_FAULTS, BOARD_FAULT_KINDS, LINUX_FAULT_KINDS, NODE_FAULTS, POD_FAULTS
from kube32_sim.kubelet.kubelet import Kubelet
from kube32_sim.kubelet.node.status import NodeStatusManager
from kube32_sim.kubelet.node_types import get_builtin_node_types
from kube32_sim.kubelet.process import KubeletGroup
from kube32_sim.kubelet.sync import PodSyncer
from kube32_sim.options import KUBE32_TRAITS, PROFILES, SCHEDULER_PROFILES
from kube32_sim.testing.kubelet_checks import runner as check_runner
from tests.integration.apiserver.registry.helpers import Disk
from tests.support.objects import sized_deployment, sized_pod
from tests.support.waiting import WAIT_TIMEOUT, eventually
from tests.support.wire import connected


def crash(*args, **kwargs):
    raise LookupError("planted")


async def get_readiness(cluster):
    async with connected(cluster.port) as wire:
        return (await wire("GET", "/readyz")).status


@pytest.mark.parametrize("row", [row for row in CONTROLLERS if row.create], ids=lambda row: row.name)
@pytest.mark.logs_exception
async def test_exception_in_each_controller_is_reported(row, monkeypatch):
    monkeypatch.setattr(ControllerManager, "_select_rows", lambda *_: [replace(row, triggers={})])
    profile = "kube32" if row.is_present(KUBE32_TRAITS) else "kubernetes"
    async with Engine(nodes=0, clock="virtual", profile=profile) as cluster:
        [runner] = cluster.loops.latest.manager._runners
        monkeypatch.setattr(type(runner._controller), "prepare", lambda *_: ())
        monkeypatch.setattr(type(runner._controller), "reconcile", crash)
        runner._queue.add("default/web")
        with pytest.raises(BackgroundTaskError) as raised:
            await cluster.advance("25h")  # This exceeds the interval of every controller.
    assert str(raised.value).startswith(f"the {row.name} controller (reconciling ")
    assert "crashed with LookupError: planted; this is a bug in kube32-sim" in str(raised.value)


@pytest.mark.parametrize("scheduler", SCHEDULER_PROFILES)
@pytest.mark.logs_exception
async def test_scheduler_reports_a_crash_once_and_schedules_the_other_pods(scheduler, monkeypatch, caplog):
    async with Engine(nodes=1, clock="virtual", scheduler_profile=scheduler) as cluster:
        algorithm = cluster.loops.latest.manager.find_controller(Scheduler).algorithm
        schedule = algorithm.schedule
        monkeypatch.setattr(algorithm, "schedule", lambda pod: crash() if "bad" in pod.key else schedule(pod))
        # The schedulers for boards would bind a pod that fits as part of its creation.
        await cluster.client.patch(NODES, "", "esp32-node-01", {"spec": {"unschedulable": True}})
        for name in ("bad-1", "bad-2", "good"):
            await cluster.client.create(PODS, "default", sized_pod(name))
        await cluster.client.patch(NODES, "", "esp32-node-01", {"spec": {"unschedulable": False}})
        with pytest.raises(BackgroundTaskError, match=r"scheduler controller \(evaluating default/bad-1\)"):
            await cluster.advance("1m")
        assert (await cluster.client.get(PODS, "default", "good"))["status"]["phase"] == "Running"
        assert await get_readiness(cluster) == 503
    assert [record.levelname for record in caplog.records] == ["ERROR"]


@pytest.mark.parametrize("scheduler", ["kube32", "kestrel"])
@pytest.mark.logs_exception
async def test_exception_while_binding_a_new_pod_fails_the_request_and_is_reported(scheduler, monkeypatch):
    async with Engine(nodes=1, clock="virtual", scheduler_profile=scheduler) as cluster:
        monkeypatch.setattr(cluster.loops.latest.manager.find_controller(Scheduler).algorithm, "schedule", crash)
        with pytest.raises(ApiError, match="this is a bug in kube32-sim"):
            await cluster.client.create(PODS, "default", sized_pod("web"))
        with pytest.raises(BackgroundTaskError, match=r"the scheduler \(placing the new pod default/web\)"):
            await cluster.settle()


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.parametrize(
    ("owner", "method", "activity"),
    [
        (PodSyncer, "sync", "syncing pod default/web on "),
        (Kubelet, "_on_pod_event", "watching pods"),
        (NodeStatusManager, "register", "registering node "),
    ],
)
@pytest.mark.logs_exception
async def test_exception_in_a_kubelet_is_reported(profile, owner, method, activity, monkeypatch):
    monkeypatch.setattr(owner, method, crash)
    async with Engine(nodes=1, clock="virtual", profile=profile) as cluster:
        await cluster.client.create(PODS, "default", sized_pod("web"))
        with pytest.raises(BackgroundTaskError, match=rf"a kubelet \({activity}"):
            await cluster.advance("1m")


@pytest.mark.parametrize("clock", ["virtual", "real", "ticking"])
@pytest.mark.logs_exception
def test_block_that_never_waits_on_the_cluster_raises_the_crash_at_its_end(clock, monkeypatch):
    has_crashed = threading.Event()

    def crash_and_notify(*args):
        has_crashed.set()
        crash()

    def run_block():
        with Cluster(nodes=1, clock=clock, profile="kubernetes") as cluster:
            cluster.create(sized_pod("web", nodeName=cluster.list("nodes")[0]["metadata"]["name"]))
            assert has_crashed.wait(WAIT_TIMEOUT)

    monkeypatch.setattr(PodSyncer, "sync", crash_and_notify)
    with pytest.raises(BackgroundTaskError, match="default/web"):
        run_block()


@pytest.mark.logs_exception
async def test_ticking_server_keeps_running_other_pods_and_logs_a_repeated_crash_once(monkeypatch, caplog):
    sync = PodSyncer.sync
    failing = Mock(side_effect=crash)

    def sync_unless_bad(syncer, worker):
        return failing() if "bad" in worker.pod["metadata"]["name"] else sync(syncer, worker)

    monkeypatch.setattr(PodSyncer, "sync", sync_unless_bad)
    async with Engine(nodes=1, clock="ticking", clock_speed=100) as cluster, HttpClient(cluster.access) as client:

        async def is_running():
            return (await client.get(PODS, "default", "good"))["status"]["phase"] == "Running"

        for name in ("bad-1", "bad-2"):
            await client.create(PODS, "default", sized_pod(name))
        await eventually(lambda: failing.call_count > 4, "the kubelet retries")
        await client.create(PODS, "default", sized_pod("good"))
        await eventually(is_running, "the other pod runs")
    assert caplog.text.count("Traceback") == 1


@pytest.mark.logs_exception
async def test_check_of_a_kubelet_does_not_pass_on_a_crashed_cluster(virtual_cluster, monkeypatch):
    async def check(bench):
        bench.cluster.clock.crashes.run_timer(crash)

    monkeypatch.setattr(check_runner, "CHECKS", {"example": check})
    result = await check_runner._run_joined_check("example", Mock(cluster=virtual_cluster))
    assert result.result == "Failed"
    assert "this is a bug in kube32-sim" in result.message


# Failures that are not crashes. `advance` and the end of a `Cluster` block would raise a crash.


@pytest.mark.parametrize("profile", PROFILES)
def test_faults_of_nodes_and_pods_are_not_crashes(profile):
    unavailable = (*LINUX_FAULT_KINDS, "evict") if profile == "kube32" else BOARD_FAULT_KINDS
    with Cluster(nodes=1, clock="virtual", profile=profile) as cluster:
        node = cluster.list("nodes")[0]["metadata"]["name"]
        for fault in (name for name in POD_FAULTS if name not in unavailable):
            cluster.create(sized_pod(fault))
            cluster.advance("1m")
            cluster.fault(f"pod/{fault}", fault)
        cluster.create(sized_deployment("web", 1))
        for fault in (name for name in NODE_FAULTS if name not in unavailable):
            cluster.advance("1m")
            cluster.fault(node, fault)
            cluster.advance("7m")
            cluster.heal(node)


@pytest.mark.parametrize("profile", PROFILES)
def test_unreachable_webhook_is_not_a_crash(profile):
    webhook = {
        "name": "all.example.com",
        "clientConfig": {"url": "https://127.0.0.1:1/"},
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*/*"]}],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    with Cluster(nodes=1, clock="virtual", profile=profile) as cluster:
        cluster.create(sized_deployment("web", 2))
        cluster.create({**kind, "metadata": {"name": "all"}, "webhooks": [webhook]})
        cluster.advance("1m")
        cluster.delete("validatingwebhookconfiguration/all")
        cluster.wait_for("deployment/web", "condition=Available", timeout="10m")


@pytest.mark.parametrize("profile", PROFILES)
async def test_full_disk_during_a_rollout_is_not_a_crash(profile, tmp_path):
    async with Engine(nodes=2, clock="virtual", profile=profile, store=f"sqlite:{tmp_path / 'db'}") as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", sized_deployment("web", 4))
        await cluster.store.wait_until_durable(cluster.store.revision)
        disk = Disk(cluster.store)
        disk.full = True
        await cluster.clock.advance(20)
        await disk.wait_for_failure()
        await cluster.clock.advance(60)
        disk.full = False
        await eventually(lambda: not cluster.store.health_error, "the store recovers")
        await ClusterOperations(cluster).wait_for("deployment/web", "condition=Available", timeout="10m")
        assert await get_readiness(cluster) == 200


@pytest.mark.parametrize("profile", PROFILES)
async def test_shutdown_during_a_rollout_is_not_a_crash(profile, tmp_path):
    has_pod = asyncio.Event()
    async with Engine(
        nodes=3, clock="ticking", clock_speed=100, profile=profile, store=f"sqlite:{tmp_path / 'db'}"
    ) as cluster:
        cluster.store.subscribe(lambda event: has_pod.set(), [PODS.group_resource])
        await cluster.client.create(DEPLOYMENTS, "default", sized_deployment("web", 100))
        await has_pod.wait()
    assert not cluster.clock.crashes.has_crashed


@pytest.mark.logs_exception
async def test_exception_in_an_exec_function_is_not_a_crash():
    async with Engine(nodes=1, clock="virtual", profile="kubernetes") as cluster:
        await ClusterOperations(cluster).on_exec(crash)
        await cluster.client.create(PODS, "default", sized_pod("web"))
        await cluster.advance("1m")
        pod = await cluster.client.get(PODS, "default", "web")
        with pytest.raises(RemoteCommandError, match="planted"):
            await cluster.clock.spawn(cluster.executor.exec(pod, "c", ["date"], Mock()), "exec", awaited=True)
        assert await get_readiness(cluster) == 200


@pytest.mark.slow
@pytest.mark.parametrize("fault", [*API_FAULTS, 429, 500])
async def test_api_fault_is_not_a_crash_of_the_server_or_of_a_kubelet_over_http(fault):
    kind = API_FAULTS.get(fault)
    value = {"": None, "EVENT": 1}.get(kind.parameter, "100ms") if kind else None
    verb = "*" if fault in ("conflict", "lost-response", "slow", "outage", 429, 500) else "watch"
    async with Engine(nodes=0, clock="real") as cluster, HttpClient(cluster.access) as client:
        operations = ClusterOperations(cluster)
        await operations.api_fault(verb, "pods", fault, value, times=2)
        kubelet_clock = RealClock()
        kubelets = KubeletGroup(lambda _: client, kubelet_clock, IdGenerator())
        await kubelets.add([("remote", get_builtin_node_types()["esp32"], "register")])
        try:
            await operations.create(sized_pod("web"))
            await operations.wait_for("pod/web", "condition=Ready", timeout=WAIT_TIMEOUT)
        finally:
            await kubelets.stop()
    assert not kubelet_clock.crashes.has_crashed
    assert not cluster.clock.crashes.has_crashed
