"""Load the recorded decisions of kube-scheduler, and describe the simulator's decisions in the same form.

`cases.jsonl.gz` holds 150 synthetic clusters, each with one incoming pod and the result from kube-scheduler 1.34.3:

- `outcome`: `scheduled`, `unschedulable` or `preempts`.
- `feasible`: The sorted nodes that pass all filters.
- `top`: The nodes with the highest total, or the nominated node.
- `totals` and `plugins`: Weighted scores in the order of `feasible`, if at least two nodes are feasible.
- `message`: The first FailedScheduling message, if no node is feasible.
- `victims`: The sorted keys of the preempted pods.
"""

import gzip
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm
from kube32_sim.scheduler.kubernetes.profiles import DEFAULT_CONFIG, SchedulerConfig
from tests.support.objects import with_kind

RECORDING = Path(__file__).with_name("cases.jsonl.gz")
RECORDED_CASES = 150
RANDOM_RECORDING = Path(__file__).with_name("random_cases.jsonl.xz")  # written by test_differential.py


@cache
def _read_lines() -> list[bytes]:
    return gzip.decompress(RECORDING.read_bytes()).splitlines()


def load_case(number: int) -> JsonObject:
    case: JsonObject = orjson.loads(_read_lines()[number])
    return case


def cluster_objects(case: JsonObject) -> Iterator[JsonObject]:
    """Yield the objects of a recorded case that exist before its pod is created."""
    yield from case["objects"]
    for node in case["nodes"]:
        status = {**node["status"], "conditions": [{"type": "Ready", "status": "True"}]}
        status["capacity"] = status["allocatable"] | status["capacity"]
        yield with_kind("Node", {**node, "status": status})
    for group in case["bound"]:
        for name, node, started in group["pods"]:
            metadata, spec = {**group["metadata"], "name": name}, {**group["spec"], "nodeName": node}
            status = {"phase": group.get("phase", "Running"), "startTime": started}
            yield with_kind("Pod", {"metadata": metadata, "spec": spec, "status": status})


def put_objects(algorithm: SchedulingAlgorithm, objects: Iterable[JsonObject]) -> None:
    for obj in objects:
        if obj["kind"] == "Node":
            algorithm.cache.put_node(obj, 0)
        elif obj["kind"] == "Pod":
            algorithm.cache.put_pod(obj, 0)
        else:
            algorithm.cache.put_object(obj["kind"], obj)


def build_algorithm(objects: Iterable[JsonObject], config: SchedulerConfig = DEFAULT_CONFIG) -> KubernetesAlgorithm:
    algorithm = KubernetesAlgorithm(config)
    put_objects(algorithm, objects)
    return algorithm


def simulate(algorithm: KubernetesAlgorithm, pod: JsonObject) -> JsonObject:
    """Return the simulator's result for a new pod."""
    info = algorithm.cache.read_pod(pod)
    spec, decision = info.requirements.spec, algorithm.schedule(info)
    totals, _ = algorithm.evaluate(spec, algorithm.cache.table.nodes.values())
    feasible = sorted(totals)
    if decision.node is None:
        result: JsonObject = {"outcome": "unschedulable", "feasible": feasible, "top": [], "message": decision.message}
        if decision.nominated:
            result |= {"outcome": "preempts", "top": [decision.nominated], "victims": sorted(decision.victims)}
        return result
    result = {
        "outcome": "scheduled",
        "feasible": feasible,
        "top": algorithm.list_nodes_with_score(spec, decision.score),
    }
    assert decision.node == result["top"][0]
    assert algorithm.select_node(spec) == (decision.score, algorithm.cache.table.nodes[decision.node])
    if decision.resource_claims and len(result["top"]) == 1:
        result["allocations"] = {name: allocation for name, allocation in decision.resource_claims if allocation}
    if len(feasible) > 1:
        plugins = algorithm.compute_plugin_scores(spec)
        result["totals"] = [totals[name] for name in feasible]
        result["plugins"] = {plugin: [scores[name] for name in feasible] for plugin, scores in plugins.items()}
    return result
