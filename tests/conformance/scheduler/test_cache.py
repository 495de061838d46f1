"""The cached arrays of the `kubernetes` plugins follow every change, and tolerate unusual pods."""

import pytest

from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kubernetes import snapshot
from kube32_sim.scheduler.kubernetes.profiles import DEFAULT_CONFIG
from tests.conformance.scheduler.generator import NODE_NAMES, ObjectGenerator, namespaces
from tests.conformance.scheduler.results import build_algorithm, put_objects, simulate
from tests.support.objects import container, node, pod, with_kind
from tests.support.seeds import seeds

Objects = dict[tuple[str, str], JsonObject]


def change_cluster(generator: ObjectGenerator, algorithm: SchedulingAlgorithm, objects: Objects) -> None:
    """Apply one random change to both the cache and `objects`."""
    name, action = generator.choice(NODE_NAMES), generator.random()
    pods = [key for kind, key in objects if kind == "Pod"]
    if action < 0.05:
        objects.pop(("Node", f"/{name}"), None)
        algorithm.cache.drop_node(name)
    elif action < 0.25 and pods:
        algorithm.cache.drop_pod(get_namespaced_name(objects.pop(("Pod", generator.choice(pods)))))
    else:
        generate = generator.one_of(generator.node, generator.nominated_pod, *[generator.bound_pod] * 3)
        changed = list(generator.related_objects()) if action > 0.9 else [generate(name)]
        objects.update({(obj["kind"], get_namespaced_name(obj)): obj for obj in changed})
        put_objects(algorithm, changed)


@pytest.mark.parametrize("seed", seeds(range(5)))
def test_updated_cache_agrees_with_new_cache(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    if seed % 2:
        monkeypatch.setattr(snapshot, "MAX_CACHED_ARRAYS", 8)
        monkeypatch.setattr(snapshot, "MAX_LOG_LENGTH", 8)
    generator = ObjectGenerator(seed)
    objects = {
        (obj["kind"], get_namespaced_name(obj)): obj for obj in (*namespaces(), *map(generator.node, NODE_NAMES))
    }
    algorithm, probes = build_algorithm(objects.values()), [generator.pod() for _ in range(8)]
    for _ in range(40):
        probe, hypothetical = generator.choice(probes), dict(objects)
        with algorithm.cache.transaction():
            change_cluster(generator, algorithm, hypothetical)
            assert simulate(algorithm, probe) == simulate(build_algorithm(hypothetical.values()), probe)
        change_cluster(generator, algorithm, objects)
        assert simulate(algorithm, probe) == simulate(build_algorithm(objects.values()), probe)


def test_cache_forgets_its_oldest_results(monkeypatch):
    monkeypatch.setattr(snapshot, "MAX_CACHED_ARRAYS", 2)
    view = snapshot.Snapshot(build_algorithm([with_kind("Node", node("a"))]).cache, DEFAULT_CONFIG)
    view.update()
    computed = []

    def compute(_, number):
        computed.append(number)
        return number

    for number in (1, 2, 3, 3, 1):
        view.get_or_compute(compute, number)
    assert computed == [1, 2, 3, 1]


@pytest.mark.parametrize(
    "spec",
    [
        {"containers": [container(resources={"requests": {"memory": "lots"}})]},
        {"containers": [container(resources={"requests": {"cpu": "9E"}})]},
        {"containers": None, "tolerations": [{}], "topologySpreadConstraints": [{}]},
        {"affinity": {"podAntiAffinity": {REQUIRED: [{"labelSelector": {"matchExpressions": [{"operator": "?"}]}}]}}},
        {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [{"operator": "Gt"}]}]}}}},
        {"priorityClassName": "deleted", "schedulerName": "other", "resourceClaims": [{"name": "gpu"}]},
    ],
)
def test_unusual_existing_pod_does_not_block_its_node(spec: JsonObject) -> None:
    algorithm = build_algorithm(
        [with_kind("Node", node("n")), with_kind("Pod", pod("a", spec=spec | {"nodeName": "n"}))]
    )
    assert simulate(algorithm, pod("b", requests={"memory": "1Ki"}))["top"] == ["n"]


def test_restricted_node_is_rejected_until_rollback() -> None:
    algorithm = build_algorithm([with_kind("Node", node("n"))])
    with algorithm.cache.transaction():
        algorithm.cache.restrict_node("n", "node(s) failed", ())
        assert simulate(algorithm, pod("p"))["message"].startswith("0/1 nodes are available: 1 node(s) failed.")
    assert simulate(algorithm, pod("p"))["top"] == ["n"]


def test_empty_cluster_reports_no_nodes_available() -> None:
    assert simulate(build_algorithm([]), pod("p"))["message"] == "no nodes available to schedule pods"


def test_relabeled_node_is_evaluated_again() -> None:
    algorithm = build_algorithm([])
    for disk, feasible in (("hdd", []), ("ssd", ["n"])):
        algorithm.cache.put_node(node("n", metadata={"labels": {"disk": disk}}), 0)
        assert simulate(algorithm, pod("p", spec={"nodeSelector": {"disk": "ssd"}}))["feasible"] == feasible
