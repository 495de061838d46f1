"""Test node lifecycle decisions, and controller behavior that a client cannot observe."""

from math import inf
from unittest.mock import Mock

import pytest
from kube32_controllers.common.node_monitor import NodeObservation, NodeTimeouts, build_unknown_status_update
from kube32_controllers.kube32.eviction import build_evicted_pod, compute_eviction_time
from kube32_controllers.kube32.node_lifecycle import NodeLifecycleController, reconcile_node

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, format_rfc3339_micro
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apis.core.taints import UNREACHABLE, compute_tolerated_seconds
from kube32_sim.client import LEASES, NODES, PODS
from kube32_sim.client.runtime.controller import Delete, Emit, Patch, ReconcileResult, Update
from tests.support import objects
from tests.support.control_plane import control_plane
from tests.support.scheduling_objects import defaulted_pod, stored_node
from tests.support.workload_objects import FakeLister, actions_of
from tests.unit.controllers.node_helpers import NO_SCHEDULE, NOW, event_reasons, tolerates, unreachable_node


def no_execute(added):
    return {"key": UNREACHABLE, "effect": "NoExecute", "timeAdded": format_rfc3339(added)}


def test_healthy_node_is_requeued_at_lease_expiry():
    assert reconcile_node(NodeObservation(stored_node("n"), NOW + 7, None), 15.0, NOW) == ReconcileResult((), NOW + 7)


def test_expired_lease_marks_node_unknown_and_adds_no_schedule_taint():
    obj = stored_node("n")
    obj["spec"]["taints"] = [{"key": "mine", "effect": "NoSchedule"}]
    update, patch, event = (result := reconcile_node(NodeObservation(obj, NOW, None), 15.0, NOW)).actions
    assert isinstance(update, Update)
    assert update.subresource == "status"
    assert update.obj["status"]["conditions"] == [
        {
            "type": "Ready",
            "status": "Unknown",
            "reason": "NodeStatusUnknown",
            "message": "Kubelet stopped posting node status.",
            "lastTransitionTime": format_rfc3339(NOW),
        }
    ]
    added = NO_SCHEDULE | {"timeAdded": format_rfc3339(NOW)}
    assert patch == Patch(NODES, "", "n", {"spec": {"taints": [{"key": "mine", "effect": "NoSchedule"}, added]}})
    reference = {"kind": "Node", "apiVersion": "v1", "name": "n", "uid": "uid-n"}
    assert event == Emit(
        reference,
        "Warning",
        "NodeNotReady",
        "Node n status is now: NodeNotReady (lease not renewed)",
        "node-controller",
    )
    assert result.requeue_at == NOW + 15


def test_expired_lease_is_reported_even_if_node_is_already_tainted():
    obj = stored_node("n") | {"spec": {"taints": [NO_SCHEDULE]}}
    assert event_reasons(reconcile_node(NodeObservation(obj, NOW, None), 15.0, NOW)) == ["NodeNotReady"]


def test_no_execute_taint_is_added_after_eviction_timeout():
    obj = unreachable_node(NO_SCHEDULE)
    assert reconcile_node(NodeObservation(obj, NOW, NOW), 15.0, NOW + 14) == ReconcileResult((), NOW + 15)
    result = reconcile_node(NodeObservation(obj, NOW, NOW), 15.0, NOW + 15)
    assert result == ReconcileResult(
        (Patch(NODES, "", "n", {"spec": {"taints": [NO_SCHEDULE, no_execute(NOW + 15)]}}),), None
    )


def test_zero_eviction_timeout_adds_both_taints_at_once():
    result = reconcile_node(NodeObservation(stored_node("n"), NOW, None), 0.0, NOW)
    no_schedule = NO_SCHEDULE | {"timeAdded": format_rfc3339(NOW)}
    assert result.actions[1].patch == {"spec": {"taints": [no_schedule, no_execute(NOW)]}}


def test_pods_are_evicted_as_their_tolerations_expire():
    pods = (
        defaulted_pod("now", tolerations=[tolerates(300)], node_name="n", phase="Running"),
        defaulted_pod("later", tolerations=[tolerates(400)], node_name="n", phase="Running"),
        defaulted_pod("never", tolerations=[tolerates()], node_name="n", phase="Running"),
        defaulted_pod("none", node_name="n", phase="Running"),
    )
    obj = unreachable_node(NO_SCHEDULE, no_execute(NOW))
    result = reconcile_node(NodeObservation(obj, NOW, NOW, pods), 15.0, NOW + 300)
    assert [update.obj["metadata"]["name"] for update in actions_of(result, Update)] == ["none", "now"]
    assert event_reasons(result) == ["Evicted", "Evicted"]
    assert result.requeue_at == NOW + 400


def test_existing_taints_are_not_added_again():
    obj = unreachable_node(no_execute(NOW - 50), NO_SCHEDULE)
    assert reconcile_node(NodeObservation(obj, NOW, NOW), 15.0, NOW + 100) == ReconcileResult()


def test_missing_taint_time_added_is_filled_in():
    obj = unreachable_node(NO_SCHEDULE, {"key": UNREACHABLE, "effect": "NoExecute"})
    (patch,) = reconcile_node(NodeObservation(obj, NOW, NOW), 15.0, NOW + 20).actions
    assert patch.patch["spec"]["taints"] == [NO_SCHEDULE, no_execute(NOW + 20)]


def test_eviction_time_keeps_subsecond_precision():
    pods = (defaulted_pod("p", tolerations=[tolerates(300)], node_name="n", phase="Running"),)
    obj = unreachable_node(NO_SCHEDULE, no_execute(NOW + 15))
    assert reconcile_node(NodeObservation(obj, NOW, NOW + 0.7, pods), 15.0, NOW + 315.6) == ReconcileResult(
        (), NOW + 315.7
    )
    assert event_reasons(reconcile_node(NodeObservation(obj, NOW, NOW + 0.7, pods), 15.0, NOW + 315.7)) == ["Evicted"]
    assert event_reasons(reconcile_node(NodeObservation(obj, NOW, NOW - 20, pods), 15.0, NOW + 315)) == ["Evicted"]


def test_future_taint_time_added_is_reset():
    """Setting the clock back must not postpone evictions."""
    pods = (defaulted_pod("p", tolerations=[tolerates(300)], node_name="n", phase="Running"),)
    obj = unreachable_node(NO_SCHEDULE, no_execute(NOW + 3600), since=NOW + 3500)
    result = reconcile_node(NodeObservation(obj, NOW, NOW + 3500, pods), 15.0, NOW)
    (patch,) = result.actions
    assert patch.patch == {"spec": {"taints": [NO_SCHEDULE, no_execute(NOW)]}}
    assert result.requeue_at == NOW + 300


def test_only_kubelet_conditions_become_unknown():
    obj = stored_node("n")
    obj["status"]["conditions"] = [
        {"type": kind, "status": "False"} for kind in ("DiskPressure", "NetworkUnavailable", "Mine")
    ]
    update = build_unknown_status_update(NodeObservation(obj, NOW, None), NOW, ("Ready", "DiskPressure"))
    conditions = update.obj["status"]["conditions"]
    assert [(condition["type"], condition["status"]) for condition in conditions] == [
        ("DiskPressure", "Unknown"),
        ("NetworkUnavailable", "False"),
        ("Mine", "False"),
        ("Ready", "Unknown"),
    ]


def test_recovery_clears_taints_and_emits_node_ready():
    obj = unreachable_node(NO_SCHEDULE, {"key": "mine", "effect": "NoExecute"}, no_execute(NOW))
    result = reconcile_node(NodeObservation(obj, NOW + 50, NOW), 15.0, NOW + 40)
    patch, event = result.actions
    assert patch.patch == {"spec": {"taints": [{"key": "mine", "effect": "NoExecute"}]}}
    assert event.reason == "NodeReady"
    assert result.requeue_at == NOW + 50


def test_recovery_keeps_condition_reported_by_kubelet():
    obj = stored_node("n")
    obj["spec"]["taints"] = [NO_SCHEDULE]
    patch, event = reconcile_node(NodeObservation(obj, NOW + 50, None), 15.0, NOW).actions
    assert patch == Patch(NODES, "", "n", {"spec": {"taints": None}})
    assert event.reason == "NodeReady"


@pytest.mark.parametrize(
    ("tolerations", "seconds"),
    [
        ([], 0),
        ([tolerates(300)], 300),
        ([tolerates(0)], 0),
        ([tolerates(-5)], 0),
        ([tolerates()], inf),
        ([tolerates(effect="")], inf),
        ([{"operator": "Exists"}], inf),
        ([tolerates(effect="NoSchedule")], 0),
        ([tolerates(key="node.kubernetes.io/not-ready")], 0),
        ([tolerates(operator="Equal", value="x")], 0),
        ([tolerates(7, operator="Equal", value="")], 7),
        ([tolerates(7, operator="")], 7),
        ([{"operator": "Equal", "effect": "NoExecute"}], 0),
        ([tolerates(10), tolerates(20)], 10),
        ([tolerates(effect="NoSchedule"), tolerates(20)], 20),
    ],
)
def test_first_matching_toleration_sets_tolerated_seconds(tolerations, seconds):
    assert compute_tolerated_seconds(defaulted_pod("p", tolerations=tolerations)) == seconds


def owned_by(kind, group="apps", controller=True):
    obj = defaulted_pod("p")
    owner = {"apiVersion": f"{group}/v1", "kind": kind, "name": "o", "uid": "o", "controller": controller}
    obj["metadata"]["ownerReferences"] = [owner]
    return obj


def test_finished_and_daemonset_pods_are_never_evicted():
    assert compute_eviction_time(defaulted_pod("p", phase="Succeeded"), NOW) == inf
    assert compute_eviction_time(defaulted_pod("p", phase="Failed"), NOW) == inf
    assert compute_eviction_time(owned_by("DaemonSet"), NOW) == inf
    assert compute_eviction_time(owned_by("Job", "batch"), NOW) == NOW
    assert compute_eviction_time(owned_by("DaemonSet", controller=False), NOW) == NOW
    assert compute_eviction_time(owned_by("DaemonSet", "example.com"), NOW) == NOW


def test_evicted_pod_is_unbound_and_reset_to_pending():
    conditions = [
        {"type": kind, "status": "True"} for kind in ("Initialized", "Ready", "ContainersReady", "PodScheduled", "Own")
    ]
    running_status = {
        "conditions": conditions,
        "podIP": "10.0.0.1",
        "podIPs": [{"ip": "10.0.0.1"}],
        "hostIP": "1.1.1.1",
        "containerStatuses": [{}],
        "qosClass": "Burstable",
    }
    before = defaulted_pod("p", node_name="n", phase="Running", status=running_status)
    after = build_evicted_pod(before, "DeletionByTaintManager", "why", format_rfc3339(NOW))
    assert "nodeName" not in after["spec"]
    assert after["status"] == {
        "phase": "Pending",
        "reason": "Evicted",
        "message": "why",
        "hostIP": "1.1.1.1",
        "qosClass": "Burstable",
        "conditions": [
            {
                "type": "DisruptionTarget",
                "status": "True",
                "reason": "DeletionByTaintManager",
                "message": "why",
                "lastTransitionTime": format_rfc3339(NOW),
            },
        ],
    }
    assert before["spec"]["nodeName"] == "n"
    assert before["status"]["podIP"] == "10.0.0.1"


def test_terminating_pods_are_removed_when_their_toleration_expires():
    departing = defaulted_pod("p", tolerations=[tolerates(300)], node_name="n", phase="Running")
    departing["metadata"]["deletionTimestamp"] = format_rfc3339(NOW)
    observation = NodeObservation(unreachable_node(NO_SCHEDULE, no_execute(NOW)), NOW, NOW, (departing,))
    assert reconcile_node(observation, 15.0, NOW + 299) == ReconcileResult((), NOW + 300)
    assert reconcile_node(observation, 15.0, NOW + 300).actions == (
        Delete(PODS, "default", "p", "uid-p", grace_period_seconds=0),
    )


def test_pod_held_by_finalizers_is_not_deleted_again():
    held = defaulted_pod("p", node_name="n", phase="Running")
    held["metadata"] |= {"deletionTimestamp": format_rfc3339(NOW), "deletionGracePeriodSeconds": 0}
    observation = NodeObservation(unreachable_node(NO_SCHEDULE, no_execute(NOW)), NOW, NOW, (held,))
    assert reconcile_node(observation, 15.0, NOW + 1) == ReconcileResult()


@pytest.mark.parametrize(
    ("node", "expected"),
    [
        pytest.param(stored_node("n"), NOW + 35, id="ready"),
        pytest.param(unreachable_node(NO_SCHEDULE, since=NOW - 5), NOW + 15, id="unknown"),
        pytest.param(unreachable_node(NO_SCHEDULE, no_execute(NOW - 7)), NOW - 7, id="tainted"),
    ],
)
def test_taint_forecast_adds_only_the_remaining_timeouts(node, expected):
    controller = NodeLifecycleController(lambda: NOW, NodeTimeouts(not_ready=15, eviction=20))
    assert controller.forecast_taint_time(node, NOW) == expected


def test_taint_forecast_of_overdue_node_counts_from_now():
    assert NodeLifecycleController(lambda: NOW).forecast_taint_time(stored_node("n"), NOW + 100) == NOW + 115


def observe_renewal(controller, renew_time):
    spec = {"renewTime": format_rfc3339_micro(renew_time)}
    lease = {"metadata": {"name": "n", "namespace": "kube-node-lease"}, "spec": spec}
    controller.map_to_keys(LEASES, lease, FakeLister({LEASES: [lease]}))


@pytest.mark.parametrize(
    ("renew_time", "expected"), [(NOW - 1.5, NOW + 28.5), (NOW - 2, NOW + 30), (NOW + 1, NOW + 30)]
)
def test_renewal_postpones_taint_of_unknown_node_and_only_a_recent_renew_time_is_trusted(renew_time, expected):
    node = unreachable_node(NO_SCHEDULE, since=NOW - 5)
    controller = NodeLifecycleController(lambda: NOW)
    controller.reconcile("n", FakeLister({NODES: [node]}), NOW)
    observe_renewal(controller, renew_time)
    assert controller.forecast_taint_time(node, NOW) == expected


@pytest.mark.parametrize(("renew_time", "expected"), [(EPOCH, EPOCH), (EPOCH - 1, NOW), (NOW + 1, NOW)])
def test_renewal_from_before_startup_is_trusted_only_within_the_nodes_lifetime(renew_time, expected):
    controller = NodeLifecycleController(lambda: NOW)
    observe_renewal(controller, renew_time)
    assert controller.get_last_renewal_time(stored_node("n", creationTimestamp=format_rfc3339(EPOCH))) == expected


def test_heartbeat_of_lease_in_another_namespace_is_not_a_renewal():
    controller = NodeLifecycleController(lambda: NOW)
    lease = Mock(namespace="default", get_object=lambda: {"spec": {"renewTime": format_rfc3339_micro(NOW)}})
    lease.name = "n"
    assert not controller.handle_heartbeat(Mock(stored=lease))
    assert controller.get_last_renewal_time(stored_node("n")) is None


def test_replaced_node_does_not_inherit_the_failure_time_of_its_predecessor():
    controller = NodeLifecycleController(lambda: NOW)
    assert event_reasons(controller.reconcile("n", FakeLister({NODES: [stored_node("n")]}), NOW + 15)) == [
        "NodeNotReady"
    ]
    successor = objects.with_metadata(unreachable_node(NO_SCHEDULE, since=NOW + 20), uid="successor")
    assert controller.reconcile("n", FakeLister({NODES: [successor]}), NOW + 20).requeue_at == NOW + 35


def test_node_gets_a_full_lease_duration_after_a_store_outage():
    controller = NodeLifecycleController(lambda: NOW, NodeTimeouts(get_last_outage_time=lambda: NOW + 50))
    assert controller.reconcile("n", FakeLister({NODES: [stored_node("n")]}), NOW + 60) == ReconcileResult((), NOW + 65)


@pytest.mark.parametrize(("is_alive", "reasons"), [(True, []), (False, ["NodeNotReady"])])
def test_expired_node_stays_ready_while_its_external_kubelet_is_alive(is_alive, reasons):
    external = Mock(is_alive=lambda node: is_alive, get_credited_time=lambda name: NOW + 5)
    controller = NodeLifecycleController(lambda: NOW, NodeTimeouts(external=external))
    lister = FakeLister({NODES: [stored_node("n")]})
    assert controller.reconcile("n", lister, NOW).requeue_at == NOW + 20
    assert event_reasons(controller.reconcile("n", lister, NOW + 20)) == reasons


class FakeKubelet:
    """A node whose Lease and status the test updates manually."""

    def __init__(self, plane, name="n"):
        self.plane, self.name = plane, name

    async def register(self, **spec):
        await self.plane.client.create(NODES, "", objects.node(self.name))
        spec = {"holderIdentity": self.name, "leaseDurationSeconds": 15, "renewTime": self.timestamp(), **spec}
        await self.plane.client.create(LEASES, "kube-node-lease", {"metadata": {"name": self.name}, "spec": spec})

    def timestamp(self):
        return format_rfc3339_micro(self.plane.clock.now())

    async def renew(self, **spec):
        patch = {"spec": {"renewTime": self.timestamp(), **spec}}
        await self.plane.client.patch(LEASES, "kube-node-lease", self.name, patch)

    async def renew_for(self, seconds):
        for _ in range(int(seconds / 5)):
            await self.plane.clock.advance(5.0)
            await self.renew()

    async def node(self):
        return await self.plane.client.get(NODES, "", self.name)

    async def ready(self):
        conditions = (await self.node())["status"]["conditions"]
        return next(condition["status"] for condition in conditions if condition["type"] == "Ready")

    async def taints(self):
        return [taint["effect"] for taint in (await self.node())["spec"].get("taints", ())]


@pytest.fixture
async def plane():
    """A control plane that runs only the controllers that the test starts."""
    async with control_plane() as plane:
        yield plane


def start_controller(plane, **timeouts):
    return plane.run(NodeLifecycleController(plane.clock.now, NodeTimeouts(**timeouts)), 0.5)


async def test_shortened_lease_duration_takes_effect(plane):
    kubelet = FakeKubelet(plane)
    start_controller(plane)
    await kubelet.register(leaseDurationSeconds=3600)
    await plane.clock.advance(10.0)
    await kubelet.renew(leaseDurationSeconds=2)
    await plane.clock.advance(2.5)
    assert await kubelet.ready() == "Unknown"


async def test_host_suspend_does_not_mark_nodes_unknown(plane):
    kubelet = FakeKubelet(plane)
    start_controller(plane)
    await kubelet.register()
    await plane.clock.advance(5.0)
    plane.clock._now += 3600.0
    await plane.clock.advance(1.0)
    assert await kubelet.ready() == "True"
    await plane.clock.advance(14.0)
    assert await kubelet.ready() == "Unknown"


async def test_clock_set_back_does_not_change_node_health(plane):
    lost, alive = FakeKubelet(plane, "lost"), FakeKubelet(plane, "alive")
    await plane.clock.advance(7200.0)
    start_controller(plane)
    await lost.register()
    await plane.clock.advance(20.0)
    await alive.register()
    plane.clock._now -= 3600.0
    await plane.client.patch(NODES, "", "alive", {"metadata": {"labels": {"wake": "up"}}})
    await plane.client.patch(NODES, "", "lost", {"metadata": {"labels": {"wake": "up"}}})
    await plane.clock.advance(10.0)
    assert await lost.ready() == "Unknown"
    assert await alive.ready() == "True"
    await plane.clock.advance(10.0)
    assert await lost.ready() == "Unknown"
    assert await alive.ready() == "Unknown"


async def test_clock_set_back_does_not_delay_taints_or_eviction(plane):
    kubelet = FakeKubelet(plane)
    await plane.clock.advance(7200.0)
    start_controller(plane)
    await kubelet.register()
    await plane.client.create(PODS, "default", objects.named_pod("p", nodeName="n"))
    for seconds, effects in ((16.0, ["NoSchedule"]), (15.0, ["NoSchedule", "NoExecute"])):
        await plane.clock.advance(seconds)
        assert await kubelet.taints() == effects
        plane.clock._now -= 1800.0
        await plane.client.patch(NODES, "", "n", {"metadata": {"labels": {"wake": effects[-1]}}})
        await plane.clock.advance(1.0)
    await plane.clock.advance(298.0)
    assert (await plane.client.get(PODS, "default", "p"))["spec"]["nodeName"] == "n"
    await plane.clock.advance(3.0)
    assert "nodeName" not in (await plane.client.get(PODS, "default", "p"))["spec"]


async def test_healthy_node_is_not_reconciled_on_every_renewal(plane, monkeypatch):
    reconcile = Mock(wraps=reconcile_node)
    monkeypatch.setattr("kube32_controllers.kube32.node_lifecycle.reconcile_node", reconcile)
    kubelet = FakeKubelet(plane)
    start_controller(plane)
    await kubelet.register()
    await kubelet.renew_for(600)
    assert await kubelet.ready() == "True"
    assert 0 < reconcile.call_count < 65


async def test_concurrent_pod_deletion_does_not_block_other_evictions(plane):
    names = [f"p{number:02}" for number in range(20)]
    start_controller(plane, eviction=0.0)
    await FakeKubelet(plane).register()
    for name in names:
        await plane.client.create(PODS, "default", objects.named_pod(name, nodeName="n", tolerations=[tolerates(0)]))

    def evicted_first(event):
        if event.stored.name == "p00" and "nodeName" not in event.stored.get_object()["spec"]:
            deletion = plane.client.delete(PODS, "default", "p10", options={"gracePeriodSeconds": 0})
            plane.clock.spawn(deletion, "delete p10")

    plane.store.subscribe(evicted_first, [("", "pods")])
    await plane.clock.advance(17.0)
    remaining = (await plane.client.list(PODS, "default")).items
    assert [item["metadata"]["name"] for item in remaining] == [name for name in names if name != "p10"]
    assert all("nodeName" not in item["spec"] for item in remaining)
