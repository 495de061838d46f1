"""After any sequence of changes, the Kestrel scheduler cache equals one that is rebuilt from scratch."""

import random
from collections import Counter
from copy import deepcopy
from itertools import count

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from tests.integration.features.preview.translated import node_object, pod_from_kestrel
from tests.support.seeds import seeds
from tests.unit.kestrel.sequences import PRESETS, SequenceGenerator


class Churn:
    """Applies random node and pod changes to a scheduler cache."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.writer = SequenceGenerator(PRESETS["mixed"], random.Random(f"churn:{seed}"))
        self.algorithm = KestrelAlgorithm()
        self.cache = self.algorithm.cache
        self.nodes: dict[str, tuple[JsonObject, int]] = {}
        self.pods: dict[str, tuple[JsonObject, int]] = {}
        self.revisions, self.uids = count(1), count(1)

    def step(self) -> None:
        self.rng.choice((self.put_node, self.drop_node, self.new_pod, self.new_pod, self.move_pod, self.drop_pod))()

    def put_node(self) -> None:
        name = f"n{self.rng.randrange(5)}"
        node = node_object(name, self.writer.node_spec(), unschedulable=self.rng.random() < 0.1)
        if self.rng.random() < 0.2:
            node["spec"]["providerID"] = f"kube32-sim://linux/{name}"
        if self.rng.random() < 0.2:
            del node["metadata"]["labels"]["topology.kubernetes.io/zone"]
        if name != "n0":  # A small node is a board, and charges count only on a simulated one.
            node["metadata"]["annotations"] = {RUNS_AS: "{}"}
        self.nodes[name] = node, next(self.revisions)
        self.cache.put_node(*self.nodes[name])

    def drop_node(self) -> None:
        if self.nodes and self.rng.random() < 0.5:
            name = self.rng.choice(list(self.nodes))
            del self.nodes[name]
            self.cache.drop_node(name)

    def new_pod(self) -> None:
        name = f"p{self.rng.randrange(12)}"
        self.pods.pop(name, None)  # Simulate a pod that is recreated without a delete event.
        uid = f"uid-{next(self.uids)}"
        pod = pod_from_kestrel(
            name, self.writer.pod_spec(), uid=uid, generation=1, creationTimestamp="2026-01-01T00:00:00Z"
        )
        self.store(name, pod)

    def move_pod(self) -> None:
        if not self.pods:
            return
        name = self.rng.choice(list(self.pods))
        pod = self.pods[name][0]
        change, node = self.rng.random(), f"n{self.rng.randrange(6)}"
        spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
        metadata, status = pod["metadata"], {"phase": "Pending"}
        if change < 0.4:
            spec["nodeName"] = node
        elif change < 0.6:
            status["nominatedNodeName"] = node
        elif change < 0.8:
            spec, status = pod["spec"], {"phase": self.rng.choice(("Running", "Running", "Succeeded"))}
        else:
            labels = self.writer.pod_labels()
            spec, metadata = pod["spec"], {**metadata, "labels": labels}
        if "nodeName" not in spec and "nodeName" in pod["spec"]:
            metadata = {**metadata, "generation": metadata["generation"] + 1}
        self.store(name, {**pod, "metadata": metadata, "spec": spec, "status": status})

    def store(self, name: str, pod: JsonObject) -> None:
        self.pods[name] = pod, next(self.revisions)
        self.cache.put_pod(*self.pods[name])

    def drop_pod(self) -> None:
        if self.pods:
            name = self.rng.choice(list(self.pods))
            del self.pods[name]
            self.cache.drop_pod(f"default/{name}")

    def rebuild(self) -> SchedulingAlgorithm:
        algorithm = KestrelAlgorithm()
        for name in sorted(self.pods):
            algorithm.cache.put_pod(*self.pods[name])
        for name in sorted(self.nodes):
            algorithm.cache.put_node(*self.nodes[name])
        return algorithm

    def probe(self) -> JsonObject:
        """Build a random pod that never preempts, because a rebuilt cache does not know the order of victims."""
        spec = {**self.writer.pod_spec(), "preemption": "Never"}
        return pod_from_kestrel("probe", spec, uid="probe", generation=1)


@pytest.mark.parametrize("seed", seeds(range(20)))
def test_incremental_cache_equals_rebuilt_cache(seed: int) -> None:
    churn = Churn(seed)
    for number in range(150):
        churn.step()
        if number % 10:
            continue
        rebuilt = churn.rebuild()
        assert churn.cache.table.nodes == rebuilt.cache.table.nodes
        assert churn.cache.waiting.keys() == rebuilt.cache.waiting.keys()
        for _ in range(5):
            pod = churn.cache.read_pod(churn.probe())
            assert churn.algorithm.schedule(pod) == rebuilt.schedule(pod)
        for key in sorted(rebuilt.cache.waiting):
            cached, fresh = churn.cache.waiting[key], rebuilt.cache.waiting[key]
            node_name = churn.algorithm.schedule(cached).node
            assert node_name == rebuilt.schedule(fresh).node
            if node_name is not None:
                assert churn.algorithm.explain(cached, churn.cache.table.nodes.values())[node_name] == ""


def test_scheduling_does_not_modify_cache() -> None:
    churn = Churn(7)
    for _ in range(200):
        churn.step()
        before = {name: node.free for name, node in churn.cache.table.nodes.items()}, churn.cache.position
        for record in churn.cache.waiting.values():
            churn.algorithm.schedule(record)
        assert before == ({name: node.free for name, node in churn.cache.table.nodes.items()}, churn.cache.position)


@pytest.mark.parametrize("seed", seeds(range(10)))
def test_per_node_results_agree_with_node_selection(seed: int) -> None:
    churn = Churn(seed)
    algorithm = churn.algorithm
    for _ in range(150):
        churn.step()
        spec = churn.cache.read_pod(churn.probe()).requirements.spec
        scores, rejected = algorithm.evaluate(spec, churn.cache.table.nodes.values())
        if not scores:
            assert algorithm.select_node(spec) is None
            assert +algorithm.count_rejections(spec) == Counter(rejected.values())
            continue
        best = max(scores.values())
        tied = sorted(name for name in scores if scores[name] == best)
        assert algorithm.select_node(spec) == (best, churn.cache.table.nodes[tied[0]])
        assert algorithm.list_nodes_with_score(spec, best) == tied


@pytest.mark.parametrize("seed", seeds(range(10)))
def test_nested_transactions_roll_back_all_changes(seed: int) -> None:
    churn = Churn(seed)
    cache = churn.cache

    def change_and_check(depth: int) -> None:
        for _ in range(50):
            churn.step()
        pods = [*cache.waiting.values(), cache.read_pod(churn.probe())]
        decisions = [churn.algorithm.schedule(pod) for pod in pods]
        churn.algorithm.board_memory.refresh()
        before = deepcopy((cache.table.nodes, cache.pods, cache.waiting, cache.priorities, cache.position))
        with cache.transaction():
            if depth:
                change_and_check(depth - 1)
            for name in cache.table.nodes:
                cache.assume(cache.new_pod(pods[-1].requirements.spec), name)
                cache.restrict_node(name, "lost", ())
        churn.algorithm.board_memory.refresh()  # The held memory is derived from the pods on demand.
        assert (cache.table.nodes, cache.pods, cache.waiting, cache.priorities, cache.position) == before
        assert [churn.algorithm.schedule(pod) for pod in pods] == decisions

    change_and_check(2)
