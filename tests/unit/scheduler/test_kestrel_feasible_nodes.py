"""Compare the nodes that Kestrel finds feasible with those of the `kubernetes` scheduler, on random clusters."""

from random import Random

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.kestrel import selection
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm
from tests.support import objects
from tests.support.seeds import choose_size, seeds

NAMESPACES = ("one", "two", "three")
NODE_LABELS = {"disk": ("ssd", "hdd", ""), "rack": ("1", "2", "3", "x")}
POD_LABELS = {"app": ("web", "db", "cache"), "tier": ("front", "back"), "track": ("a", "b")}
OPERATORS = ("In", "In", "NotIn", "Exists", "DoesNotExist")
LARGE = selection.VECTOR_OVERHEAD + 20


class RandomObjects(Random):
    """A source of nodes, and of pods that request nothing, so that all feasible nodes have the same score."""

    def labels(self, choices: JsonObject, probability: float = 0.8) -> JsonObject:
        return {key: self.choice(values) for key, values in choices.items() if self.random() < probability}

    def expression(self, choices: JsonObject) -> JsonObject:
        key, operator = self.choice(list(choices)), self.choice(OPERATORS)
        values = self.sample(choices[key], self.randint(1, 2)) if "In" in operator else []
        return {"key": key, "operator": operator, "values": values}

    def node(self, name: str) -> JsonObject:
        labels = {**self.labels(NODE_LABELS), HOSTNAME_LABEL: name, ZONE_LABEL: self.choice("abcdef")}
        amounts = {"cpu": "4", "memory": "8Gi", "pods": "110"}
        node = objects.node(name, metadata={"labels": labels}, capacity=amounts, allocatable=amounts)
        return {**node, "spec": {"taints": [{"key": "t", "effect": "NoSchedule"}] if self.random() < 0.1 else []}}

    def node_term(self) -> JsonObject:
        comparison = {"key": "rack", "operator": self.choice(("Gt", "Lt")), "values": ["2"]}
        name = {"key": "metadata.name", "operator": self.choice(("In", "NotIn")), "values": [f"n{self.randrange(4)}"]}
        expressions = [
            comparison if self.random() < 0.25 else self.expression(NODE_LABELS)
            for _ in range(self.choice((0, 1, 1, 1, 2)))
        ]
        return {"matchExpressions": expressions, "matchFields": [name] if self.random() < 0.25 else []}

    def pod_term(self) -> JsonObject:
        choices = {key: POD_LABELS[key] for key in ("app", "tier")}
        expressions = [self.expression(choices) for _ in range(self.choice((0, 1, 1, 2)))]
        selector = {"matchLabels": self.labels(choices, 0.25), "matchExpressions": expressions}
        namespaces = {"namespaces": self.sample(NAMESPACES, self.randint(1, 3))}
        return {
            "topologyKey": self.choice((HOSTNAME_LABEL, HOSTNAME_LABEL, ZONE_LABEL)),
            "labelSelector": selector if self.random() < 0.95 else None,
            **self.choice(({}, {}, {"matchLabelKeys": ["track"]}, {"mismatchLabelKeys": ["track"]})),
            **self.choice(({}, namespaces, {"namespaceSelector": {}}, {**namespaces, "namespaceSelector": {}})),
        }

    def pod(self, name: str, rate: float, **spec: str) -> JsonObject:
        def count() -> int:
            return self.choice((1, 1, 2, 3)) if self.random() < rate else 0

        affinity = {
            kind: {REQUIRED: [self.pod_term() for _ in range(count())]} for kind in ("podAffinity", "podAntiAffinity")
        }
        if terms := [self.node_term() for _ in range(count())]:
            affinity["nodeAffinity"] = {REQUIRED: {"nodeSelectorTerms": terms}}
        fields = {"affinity": affinity, "nodeSelector": self.labels(NODE_LABELS, rate / 6), **spec}
        return objects.pod(name, spec=fields, namespace=self.choice(NAMESPACES), labels=self.labels(POD_LABELS))


def filter_nodes(algorithm: SchedulingAlgorithm, pod: JsonObject) -> set[str]:
    reasons = algorithm.explain(algorithm.cache.read_pod(pod), algorithm.cache.table.nodes.values())
    return {name for name, reason in reasons.items() if not reason}


def filter_by_each_term(algorithm: SchedulingAlgorithm, pod: JsonObject) -> set[str]:
    """Filter once for each affinity term, because Kestrel judges each alone and Kubernetes judges them together."""
    affinity = pod["spec"]["affinity"]
    feasible = set(algorithm.cache.table.nodes)
    for terms in [[term] for term in affinity["podAffinity"][REQUIRED]] or [[]]:
        spec = {**pod["spec"], "affinity": {**affinity, "podAffinity": {REQUIRED: terms}}}
        feasible &= filter_nodes(algorithm, {**pod, "spec": spec})
    return feasible


@pytest.mark.parametrize("seed", seeds(range(choose_size(20, long=400))))
def test_kestrel_finds_the_same_feasible_nodes_as_the_kubernetes_scheduler(seed: int) -> None:
    rng = RandomObjects(seed)
    size = LARGE if seed % 5 == 0 else rng.randint(2, 20)
    kestrel, kubernetes = KestrelAlgorithm(), KubernetesAlgorithm()
    for number in range(size):
        node = rng.node(f"n{number}")
        kestrel.cache.put_node(node, 1)
        kubernetes.cache.put_node(node, 1)
    for number in range(20):
        # Binding pods between the checks makes the index meet selectors and label sets in both orders.
        bound = rng.pod(f"bound-{number}", 0.15, nodeName=f"n{rng.randrange(size)}")
        kestrel.cache.put_pod(bound, 1)
        kubernetes.cache.put_pod(bound, 1)
        pod = rng.pod("new", 0.5)
        expected = filter_by_each_term(kubernetes, pod)
        spec = kestrel.cache.read_pod(pod).requirements.spec
        assert filter_nodes(kestrel, pod) == expected
        assert set(kestrel.list_nodes_with_score(spec, 100)) == expected
        assert kestrel.schedule(kestrel.cache.read_pod(pod)).node == min(expected, default=None)
        assert kestrel.count_rejections(spec).total() == size - len(expected)
    assert (kestrel.cache.picker.get_columns(spec.request) is not None) == (size == LARGE)
