"""Compare the scheduler cache with a reference that recomputes every decision from the objects."""

import random
from collections import Counter
from dataclasses import replace

import pytest

from kube32_sim.apis.core.node_state import MEMORY_FREE_ANNOTATION
from kube32_sim.kestrel import ranking, selection
from kube32_sim.kestrel.filters import evaluate_node, format_fit_error
from kube32_sim.kestrel.models import PodSpec
from kube32_sim.kestrel.score import build_rank_key
from kube32_sim.scheduler.cache import SchedulerCache, needs_scheduling
from kube32_sim.scheduler.interface import Decision
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm
from kube32_sim.scheduler.kube32.model import KUBE32, compute_pod_request, index_amounts_by_name, read_node
from tests.support.scheduling_objects import container, defaulted_pod, stored_node
from tests.support.seeds import seeds

NODE_RESOURCES = {"memory": "100Ki", "esp32.io/gpio": "10"}


def unreported(pod_obj, pod_revision, node_revision):
    """Return whether a bound, unfinished pod is not yet included in its node's reported resources."""
    status = pod_obj["status"]
    if not pod_obj["spec"].get("nodeName") or status["phase"] in ("Succeeded", "Failed"):
        return False
    waiting = any("waiting" in c["state"] for c in status.get("containerStatuses", ()))
    return status["phase"] == "Pending" or waiting or pod_revision > node_revision


def reference_decision(nodes, pods, spec):
    """Schedule a pod without a cache. `nodes` and `pods` map keys to (object, revision)."""
    request, scores, reasons = compute_pod_request(spec), [], Counter()
    for name, (obj, revision) in nodes.items():
        resources = read_node(obj)
        for other, other_revision in pods.values():
            if other["spec"].get("nodeName") == name and unreported(other, other_revision, revision):
                taken = compute_pod_request(other["spec"]).amounts
                resources.free = tuple(have - take for have, take in zip(resources.free, taken, strict=True))
        result = evaluate_node(KUBE32, request, resources)
        if isinstance(result, str):
            reasons[result] += 1
        else:
            scores.append((name, result))
    best = min(scores, key=lambda item: build_rank_key(*item), default=None)
    return Decision(best[0], score=best[1]) if best else Decision(None, format_fit_error(reasons, len(nodes)))


class Cluster:
    """Applies random changes to a cache and records the objects for the reference."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.algorithm = Kube32Algorithm()
        self.cache = self.algorithm.cache
        self.nodes, self.pods, self.revision = {}, {}, 0

    def random_spec(self):
        rng = self.rng
        spec = {
            "containers": [
                container({"memory": f"{rng.choice((5, 20, 40))}Ki", "esp32.io/gpio": str(rng.randrange(4))})
            ]
        }
        if rng.random() < 0.4:
            spec["nodeSelector"] = {"zone": rng.choice("abc")}
        return spec

    def change_node(self):
        rng, name = self.rng, f"n{self.rng.randrange(6)}"
        self.revision += 1
        if name in self.nodes and rng.random() < 0.2:
            del self.nodes[name]
            self.cache.drop_node(name)
            return
        allocatable = {"memory": f"{rng.choice((60, 100, 120))}Ki", "esp32.io/gpio": str(rng.choice((0, 2, 6, 10)))}
        flags = {"ready": rng.random() < 0.85, "unschedulable": rng.random() < 0.1}
        obj = stored_node(
            name, allocatable=allocatable, capacity=NODE_RESOURCES, labels={"zone": rng.choice("ab")}, **flags
        )
        self.nodes[name] = (obj, self.revision)
        self.cache.put_node(obj, self.revision)

    def change_pod(self):
        rng, name = self.rng, f"p{self.rng.randrange(12)}"
        key = f"default/{name}"
        self.revision += 1
        old = self.pods.get(key)
        if old is not None and rng.random() < 0.25:
            del self.pods[key]
            self.cache.drop_pod(key)
            return
        obj = defaulted_pod(
            name, **(self.random_spec() if old is None else {"containers": old[0]["spec"]["containers"]})
        )
        node_name = rng.choice(("", *(f"n{i}" for i in range(7))))
        if node_name:
            obj["spec"]["nodeName"] = node_name
        obj["status"]["phase"] = rng.choice(("Pending", "Running", "Running", "Succeeded", "Failed"))
        if rng.random() < 0.3:
            obj["status"]["containerStatuses"] = [{"state": {"waiting": {"reason": "CrashLoopBackOff"}}}]
        self.pods[key] = (obj, self.revision)
        self.cache.put_pod(obj, self.revision)


SELECTION_MODES = {"scan": (99, 10**9), "ranked": (0, 10**9), "vectorized": (0, 0)}


@pytest.mark.parametrize("mode", SELECTION_MODES)
@pytest.mark.parametrize("seed", seeds(range(25)))
def test_decisions_match_reference_after_every_change(seed, mode, monkeypatch):
    max_scan, threshold = SELECTION_MODES[mode]
    monkeypatch.setattr(selection, "MAX_SCAN_NODES", max_scan)
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", threshold)
    monkeypatch.setattr(selection, "is_numpy_loaded", lambda: False)
    cluster = Cluster(seed)
    for _ in range(120):
        cluster.rng.choice((cluster.change_node, cluster.change_pod))()
        spec = cluster.random_spec()
        expected = reference_decision(cluster.nodes, cluster.pods, spec)
        pod = PodSpec(compute_pod_request(spec))
        assert cluster.algorithm.decide(pod) == expected
        scores, rejected = cluster.algorithm.evaluate(pod, cluster.cache.table.nodes.values())
        assert max(scores.values(), default=None) == expected.score
        if expected.node is None:
            assert format_fit_error(Counter(rejected.values()), len(rejected)) == expected.message


@pytest.fixture
def cache():
    return SchedulerCache(Kube32Algorithm().model)


def test_only_unbound_schedulable_pods_are_waiting(cache):
    cache.put_pod(defaulted_pod("a", schedulingGates=[{"name": "ignored"}]), 1)
    cache.put_pod(defaulted_pod("bound", node_name="n"), 4)
    cache.put_pod(defaulted_pod("done", phase="Failed"), 5)
    assert not needs_scheduling(defaulted_pod("done", phase="Failed"))
    terminating = defaulted_pod("leaving")
    terminating["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    cache.put_pod(terminating, 6)
    assert list(cache.waiting) == ["default/a"]
    cache.put_pod(defaulted_pod("a", node_name="n"), 7)
    assert not cache.waiting


def test_recreated_pod_replaces_old_requests(cache):
    cache.put_node(stored_node("n", allocatable=NODE_RESOURCES), 1)
    cache.put_pod(defaulted_pod("a", {"memory": "20Ki"}, node_name="n"), 2)
    recreated = defaulted_pod("a", {"memory": "50Ki"}, node_name="n")
    recreated["metadata"]["uid"] = "another"
    cache.put_pod(recreated, 3)
    assert cache.table.nodes["n"].free[0] == 50 * 1024


def test_recreated_pod_is_the_newest_victim(cache):
    cache.put_node(stored_node("n", allocatable=NODE_RESOURCES), 1)
    for revision, name in enumerate(("a", "b", "a"), start=2):
        pod = defaulted_pod(name, node_name="n")
        pod["metadata"]["uid"] = f"uid-{revision}"
        cache.put_pod(pod, revision)
    assert [pod.name for pod in cache.bindings.list_pods_in_victim_order("n")] == ["default/a", "default/b"]


@pytest.mark.parametrize(
    ("labels", "free_kib"), [({}, 80), ({"kubernetes.io/os": "linux"}, 50)], ids=["board", "linux"]
)
@pytest.mark.parametrize(
    "spec",
    [{"initContainers": [container({"memory": "50Ki"})]}, {"resources": {"requests": {"memory": "50Ki"}}}],
    ids=["init-container", "pod-level"],
)
def test_only_linux_node_reserves_memory_beyond_container_requests(cache, labels, free_kib, spec):
    cache.put_node(stored_node("n", allocatable=NODE_RESOURCES, labels=labels), 1)
    cache.put_pod(defaulted_pod("a", {"memory": "20Ki"}, node_name="n", **spec), 2)
    assert cache.table.nodes["n"].free[0] == free_kib * 1024


def test_pod_with_init_containers_keeps_its_other_amounts_on_an_ordinary_node(cache):
    allocatable = {"memory": "100Ki", **{f"esp32.io/{name}": "10" for name in ("psram", "gpio", "i2c", "uart")}}
    requests = {"esp32.io/psram": "1", "esp32.io/gpio": "2", "esp32.io/i2c": "3", "esp32.io/uart": "4"}
    cache.put_node(stored_node("n", allocatable=allocatable, labels={"kubernetes.io/os": "linux"}), 1)
    cache.put_pod(defaulted_pod("a", requests, node_name="n", initContainers=[container({"memory": "50Ki"})]), 2)
    assert dict(zip(cache.model.resources, cache.table.nodes["n"].free, strict=True)) == {
        "memory": 50 * 1024,
        "esp32.io/psram": 9,
        "esp32.io/gpio": 8,
        "esp32.io/i2c": 7,
        "esp32.io/uart": 6,
        "esp32.io/adc": 0,
        "esp32.io/rmt-tx": 0,
        "esp32.io/rmt-rx": 0,
    }


def test_assumed_pod_holds_its_memory_across_updates_until_it_is_unassumed(cache):
    cache.put_node(stored_node("n", allocatable=NODE_RESOURCES), 1)
    cache.put_pod(defaulted_pod("a"), 2)
    cache.assume_pod("default/a", "n")
    cache.put_pod(defaulted_pod("a"), 3)
    assert cache.table.nodes["n"].free[0] == 84 * 1024
    cache.unassume_pod("default/a")
    assert cache.table.nodes["n"].free[0] == 100 * 1024
    assert list(cache.waiting) == ["default/a"]


def test_unchanged_node_does_not_advance_cache_position(cache):
    cache.put_node(stored_node("n", allocatable=NODE_RESOURCES), 1)
    before = cache.position
    cache.put_node(stored_node("n", allocatable=NODE_RESOURCES), 2)
    assert cache.position == before
    assert cache._nodes["n"].revision == 2


def test_restricting_node_marks_it_as_changed(cache):
    cache.put_node(stored_node("n"), 1)
    before = cache.table.position
    cache.restrict_node("n", "node(s) failed", ())
    assert list(cache.table.list_changed_since(before)) == ["n"]


def test_topology_domains_follow_node_labels(cache):
    for revision, rack in enumerate(("a", "b")):
        cache.put_node(stored_node("n", labels={"rack": rack}), revision)
        assert cache.get_topology_domains("rack") == {rack: ["n"]}


def test_nomination_reserves_nothing_without_preemption(cache):
    cache.put_node(stored_node("n", allocatable=NODE_RESOURCES), 1)
    cache.put_pod(defaulted_pod("a", status={"nominatedNodeName": "n"}), 2)
    assert cache.table.nodes["n"].free[0] == 100 * 1024


def test_age_of_victim_counts_from_its_binding_and_not_from_its_nomination():
    cache = KestrelAlgorithm().cache
    cache.put_node(stored_node("n", allocatable=NODE_RESOURCES), 1)
    cache.put_pod(defaulted_pod("old", status={"nominatedNodeName": "n"}), 2)
    cache.put_pod(defaulted_pod("new", node_name="n"), 3)
    cache.put_pod(defaulted_pod("old", node_name="n"), 4)
    assert [pod.name for pod in cache.bindings.list_pods_in_victim_order("n")] == ["default/old", "default/new"]


def test_kestrel_adds_reported_pods_to_capacity_once_node_is_a_board():
    cache = KestrelAlgorithm().cache
    cache.put_node(stored_node("n", allocatable={"memory": "4Gi"}), 1)
    cache.put_pod(defaulted_pod("a", {"memory": "1Gi"}, node_name="n", phase="Running"), 2)
    assert cache.table.nodes["n"].capacity[1] == 4 * 1024**3
    cache.put_node(stored_node("n", allocatable={"memory": "4Gi", "esp32.io/gpio": "10"}), 2)
    assert cache.table.nodes["n"].capacity[1] == 5 * 1024**3
    cache.drop_pod("default/a")
    assert cache.table.nodes["n"].capacity[1] == 5 * 1024**3
    cache.put_node(stored_node("n", allocatable={"memory": "4Gi", "esp32.io/gpio": "10"}), 3)
    assert cache.table.nodes["n"].capacity[1] == 4 * 1024**3


def record_evaluations(monkeypatch):
    """Return a list that collects the names of individually evaluated nodes."""
    evaluated = []
    for module in (selection, ranking):
        monkeypatch.setattr(module, "evaluate_node", lambda p, r, n: evaluated.append(n.name) or evaluate_node(p, r, n))
    return evaluated


def test_identical_pods_reevaluate_only_changed_nodes(monkeypatch):
    algorithm = Kube32Algorithm()
    cache = algorithm.cache
    for number in range(300):
        cache.put_node(stored_node(f"n{number:03}", allocatable=NODE_RESOURCES), number + 1)
    evaluated, placements = record_evaluations(monkeypatch), []
    for number in range(100):
        new = defaulted_pod(f"p{number:03}", {"memory": "3Ki"})
        placements.append(algorithm.decide(PodSpec(compute_pod_request(new["spec"]))).node)
        new["spec"]["nodeName"] = placements[-1]
        cache.put_pod(new, 1000 + number)
    warmup_scans = 300 // 128 + 3
    assert len(evaluated) <= 300 * warmup_scans + 100
    assert placements == [f"n{number:03}" for number in range(100)]


class HeartbeatEvent:
    """A fake store event for a node heartbeat."""

    type, heartbeat, group_resource = "MODIFIED", "2026-01-01T00:00:00Z", ("", "nodes")

    def __init__(self, obj, revision):
        self.stored, self.key, self.revision = self, obj["metadata"]["name"], revision
        self.get_object = lambda: obj


def test_heartbeat_accounts_for_pods_that_started_before_it(cache):
    node = stored_node("n", allocatable=NODE_RESOURCES)
    cache.put_node(node, 1)
    cache.put_pod(defaulted_pod("a", {"memory": "20Ki"}, node_name="n", phase="Running"), 2)
    cache.put_pod(defaulted_pod("b", {"memory": "30Ki"}, node_name="n", phase="Running"), 4)
    cache.observe(HeartbeatEvent(node, 3))
    assert cache.table.nodes["n"].free[0] == 70 * 1024
    cache.observe(HeartbeatEvent(node, 5))
    assert cache.table.nodes["n"].free[0] == 100 * 1024


@pytest.mark.parametrize("mode", ["report", "heartbeat"])
def test_rolled_back_node_report_subtracts_its_pods_again(mode):
    algorithm = Kube32Algorithm()
    cache = algorithm.cache
    allocatable = {"memory": "100Ki", "esp32.io/gpio": "10"}
    obj = stored_node("n", allocatable=allocatable, capacity=allocatable)
    bound = defaulted_pod("a", containers=[container({"memory": "60Ki"})], nodeName="n")
    bound["status"]["phase"] = "Running"
    request = compute_pod_request({"containers": [container({"memory": "60Ki"})]})
    cache.put_node(obj, 1)
    cache.put_pod(bound, 2)
    assert algorithm.decide(PodSpec(request)).node is None
    cache.put_node(obj, 3)  # This report already accounts for the pod.
    assert algorithm.decide(PodSpec(request)).node == "n"
    if mode == "report":
        cache.put_node(obj, 1)
    else:
        cache.observe(HeartbeatEvent(obj, 1))
    assert algorithm.decide(PodSpec(request)).node is None
    cache.drop_pod("default/a")
    assert algorithm.decide(PodSpec(request)).node == "n"


def test_constant_resources_of_the_model_and_of_the_node_both_apply():
    cache = SchedulerCache(replace(Kube32Algorithm().cache.model, constant_resources=("esp32.io/gpio",)))
    pod = defaulted_pod("p", {"memory": "40Ki", "esp32.io/gpio": "3"}, nodeName="n")
    pod["status"] = {"phase": "Running"}
    node = stored_node("n", allocatable=NODE_RESOURCES)
    node["metadata"]["annotations"] = {MEMORY_FREE_ANNOTATION: "60Ki"}
    cache.put_pod(pod, 1)
    cache.put_node(node, 2)

    free = index_amounts_by_name(cache.table.nodes["n"].free)
    assert free["esp32.io/gpio"] == 7
    assert free["memory"] == 60 * 1024
