"""Tests for collecting orphaned, unscheduled terminating and excess finished pods."""

from kube32_controllers.common.pod_garbage_collector import PodGarbageCollector, plan_unscheduled_pod_cleanup

from kube32_sim.client import NODES, PODS
from kube32_sim.client.runtime.controller import Delete, Patch
from tests.support.workload_objects import NOW, FakeLister, deployment_pod, make_deployment, make_node

OWNER = make_deployment()


def test_orphaned_pods_are_failed_and_deleted_after_40_seconds():
    bound = deployment_pod(OWNER, ready=True, nodeName="gone")
    lister, collector = FakeLister({PODS: [bound]}), PodGarbageCollector()
    (key,) = collector.map_to_keys(PODS, bound, lister)
    result = collector.reconcile(key, lister, NOW)
    assert (result.actions, result.requeue_at) == ((), NOW + 40)
    fail, delete = collector.reconcile(key, lister, NOW + 40).actions
    assert isinstance(fail, Patch)
    assert fail.patch["metadata"] == {"uid": bound["metadata"]["uid"]}, "a recreated pod must not fail"
    assert fail.patch["status"]["phase"] == "Failed"
    ready, target = fail.patch["status"]["conditions"]
    assert ready["type"] == "Ready"
    assert (target["type"], target["status"], target["reason"]) == ("DisruptionTarget", "True", "DeletionByPodGC")
    assert isinstance(delete, Delete)
    assert delete.grace_period_seconds == 0


def test_recreated_node_resets_quarantine():
    bound, node = deployment_pod(OWNER, ready=True, nodeName="a"), make_node("a")
    objects = {PODS: [bound]}
    lister, collector = FakeLister(objects), PodGarbageCollector()
    (key,) = collector.map_to_keys(NODES, node, lister)
    collector.reconcile(key, lister, NOW)
    objects[NODES] = [node]
    assert collector.reconcile(key, lister, NOW + 39).actions == ()
    del objects[NODES]
    assert collector.reconcile(key, lister, NOW + 60).requeue_at == NOW + 100


def test_pod_held_by_finalizers_is_not_deleted_again():
    held = deployment_pod(OWNER, ready=True, nodeName="gone", deleting=True)
    held["metadata"]["deletionGracePeriodSeconds"] = 0
    collector, lister = PodGarbageCollector(), FakeLister({PODS: [held]})
    collector.reconcile("node/gone", lister, NOW)
    assert [type(action) for action in collector.reconcile("node/gone", lister, NOW + 40).actions] == [Patch]


def test_finished_orphaned_pods_are_only_deleted():
    done = deployment_pod(OWNER, phase="Succeeded", nodeName="gone")
    collector, lister = PodGarbageCollector(), FakeLister({PODS: [done]})
    collector.reconcile("node/gone", lister, NOW)
    assert [type(action) for action in collector.reconcile("node/gone", lister, NOW + 40).actions] == [Delete]


def test_missing_node_is_forgotten_after_its_last_pod():
    """Pods bound to that node later get the full 40 seconds."""
    objects = {PODS: [deployment_pod(OWNER, phase="Succeeded", nodeName="gone")]}
    lister, collector = FakeLister(objects), PodGarbageCollector()
    collector.reconcile("node/gone", lister, NOW)
    done = objects[PODS].pop()
    assert list(collector.map_to_keys(PODS, done, lister)) == ["node/gone"]
    collector.reconcile("node/gone", lister, NOW + 40)
    assert list(collector.map_to_keys(PODS, done, lister)) == []
    objects[PODS].append(deployment_pod(OWNER, ready=True, nodeName="gone"))
    assert collector.reconcile("node/gone", lister, NOW + 100).requeue_at == NOW + 140


def test_clock_set_back_does_not_extend_quarantine():
    lister, collector = FakeLister({PODS: [deployment_pod(OWNER, ready=True, nodeName="gone")]}), PodGarbageCollector()
    collector.reconcile("node/gone", lister, NOW)
    assert collector.reconcile("node/gone", lister, NOW - 3600).requeue_at == NOW - 3600 + 40


def test_a_terminating_pod_without_a_node_is_removed():
    terminating = deployment_pod(OWNER, deleting=True)
    lister, collector = FakeLister({PODS: [terminating]}), PodGarbageCollector()
    (key,) = collector.map_to_keys(PODS, terminating, lister)
    fail, delete = collector.reconcile(key, lister, NOW).actions
    assert fail.patch["status"]["phase"] == "Failed"
    assert delete.grace_period_seconds == 0
    assert plan_unscheduled_pod_cleanup(deployment_pod(OWNER)).actions == ()
    assert plan_unscheduled_pod_cleanup(deployment_pod(OWNER, deleting=True, nodeName="a")).actions == ()


def test_evicted_then_oldest_finished_pods_above_threshold_are_deleted():
    pods = [deployment_pod(OWNER, phase="Succeeded", age=age, name=f"age-{age}") for age in (10, 40, 30, 20)] + [
        deployment_pod(OWNER, name="running")
    ]
    pods += [
        deployment_pod(OWNER, phase="Succeeded", age=50, deleting=True),
        deployment_pod(OWNER, phase="Failed", age=1, name="evicted"),
    ]
    pods[-1]["status"]["reason"] = "Evicted"
    lister, collector = FakeLister({PODS: pods}), PodGarbageCollector(terminated_threshold=2)
    for item in pods:
        list(collector.map_to_keys(PODS, item, lister))
    actions = collector.reconcile("finished", lister, NOW).actions
    assert [action.name for action in actions] == ["evicted", "age-40", "age-30"]


def test_finished_pod_collection_is_enqueued_only_above_threshold():
    pods = [deployment_pod(OWNER, phase="Succeeded", nodeName="a") for _ in range(3)]
    objects = {PODS: pods, NODES: [make_node("a")]}
    lister, collector = FakeLister(objects), PodGarbageCollector(terminated_threshold=2)
    keys = [list(collector.map_to_keys(PODS, item, lister)) for item in pods]
    assert keys == [[], [], ["finished"]]
    deleted = objects[PODS].pop()
    assert list(collector.map_to_keys(PODS, deleted, lister)) == []
    assert list(collector.map_to_keys(PODS, pods[0], lister)) == []
