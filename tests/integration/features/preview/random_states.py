"""Generate small random cluster states for property tests of previews."""

import random

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.questions.how_many.capacity import Template
from kube32_sim.features.preview.results import CandidatePod
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL
from tests.support.objects import stored_pod

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


class StateGenerator:
    """A seeded generator of nodes, bound pods and candidate pods."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self._pods = 0

    def node(self, name: str) -> JsonObject:
        rng = self.rng
        labels = {HOSTNAME_LABEL: name, ZONE_LABEL: rng.choice("ab"), "board": rng.choice(("s3", "c3"))}
        allocatable = {
            "memory": f"{rng.choice((60, 100, 140))}Ki",
            "esp32.io/gpio": str(rng.choice((4, 8))),
            "cpu": "240m",
        }
        ready = "True" if rng.random() < 0.85 else "Unknown"
        spec: JsonObject = {"unschedulable": True} if rng.random() < 0.15 else {}
        if rng.random() < 0.2:
            spec["taints"] = [{"key": "hw", "value": rng.choice(("", "gpu")), "effect": "NoSchedule"}]
        if rng.random() < 0.25:
            spec["providerID"] = f"kube32-sim://{rng.choice(('esp32', 'esp32-c3'))}/{name}"
            labels["kube32.io/board"] = "esp32-c3"
        return {
            "metadata": {"name": name, "labels": labels},
            "spec": spec,
            "status": {
                "conditions": [{"type": "Ready", "status": ready}],
                "allocatable": allocatable,
                "capacity": {"memory": "200Ki", "esp32.io/gpio": "10", "cpu": "240m"},
            },
        }

    def pod(self, name: str = "", *, kestrel: bool, hard: bool = False) -> JsonObject:
        """Generate a pod. A `hard` pod has larger requests and is more likely to have a node selector."""
        rng = self.rng
        self._pods += 1
        name = name or f"p{self._pods}"
        labels = {"app": rng.choice(("x", "y"))}
        containers = [self._container(n, kestrel, hard) for n in range(rng.choice((1, 1, 2)))]
        spec: JsonObject = {"containers": containers, "priority": rng.choice((0, 0, 10)) if kestrel else 0}
        if rng.random() < 0.2:
            spec["initContainers"] = [self._container(9, kestrel, hard)]
        if rng.random() < (0.5 if hard else 0.2):
            spec["nodeSelector"] = {"board": rng.choice(("s3", "c3", "p4"))}
        if kestrel and rng.random() < 0.3:
            kind = rng.choice(("podAffinity", "podAntiAffinity"))
            match, key = {"app": rng.choice(("x", "y"))}, rng.choice((HOSTNAME_LABEL, ZONE_LABEL))
            spec["affinity"] = {kind: {REQUIRED: [{"labelSelector": {"matchLabels": match}, "topologyKey": key}]}}
        return stored_pod(name, uid=name, labels=labels, spec=spec)

    def _container(self, number: int, kestrel: bool, hard: bool) -> JsonObject:
        rng = self.rng
        requests = {"memory": f"{rng.choice((7, 20, 45, 90) if hard else (7, 13, 20))}Ki"}
        if kestrel:
            requests["cpu"] = f"{rng.choice((20, 130, 300) if hard else (20, 50))}m"
        elif rng.random() < 0.5:
            requests["esp32.io/gpio"] = str(rng.randrange(1, 7 if hard else 3))
        if not kestrel and rng.random() < 0.15:
            requests[f"esp32.io/gpio-{rng.choice((4, 5))}"] = "1"
        resources = {"requests": requests, "limits": {name: amount for name, amount in requests.items() if "/" in name}}
        return {"name": f"c{number}", "image": "i", "resources": resources}

    def state(self, *, kestrel: bool, nodes: int, pods: int) -> ClusterState:
        node_objects = [self.node(f"n{number}") for number in range(nodes)]
        bound_pods = []
        for _ in range(pods):
            pod = self.pod(kestrel=kestrel)
            pod["spec"]["nodeName"] = self.rng.choice(node_objects)["metadata"]["name"]
            phase = self.rng.choice(("Pending", "Running"))
            bound_pods.append({**pod, "status": {"phase": phase}})
        return ClusterState(node_objects, bound_pods)

    def candidate(self, name: str = "new", *, kestrel: bool) -> CandidatePod:
        return CandidatePod(self.pod(name, kestrel=kestrel, hard=True))


def random_state(seed: int, profile: str, max_pods: int, min_nodes: int = 1) -> tuple[StateGenerator, ClusterState]:
    draw, kestrel = StateGenerator(seed), profile == "kestrel"
    return draw, draw.state(kestrel=kestrel, nodes=draw.rng.randrange(min_nodes, 6), pods=draw.rng.randrange(max_pods))


def template(pod: CandidatePod, count: int = 1) -> Template:
    obj = {**pod.obj, "spec": {**pod.obj["spec"], "preemptionPolicy": "Never"}}
    return Template(f"pod/{pod.name}", CandidatePod(obj), count)
