"""Ask each question, and do what its answer says. To check another kind of answer, add a function to `QUESTIONS`."""

from __future__ import annotations

import io
import json
import random
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import redirect_stderr, redirect_stdout
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cli import main
from kube32_sim.testing import Kube32
from tests.integration.features.preview.acting.scenarios import (
    RUNS_AS,
    ZONE,
    Scenario,
    apply,
    build_node,
    build_priority_class,
    count_pods,
    count_replicas,
    generate_scenario,
    get_pod_spec,
)

# A no that names a race is right even if this cluster happens to win the race.
Verdict = Literal["yes", "no", "race", "wrong yes", "wrong no"]
EVICTION_SECONDS = 480  # A failed node is noticed within a minute, and its pods tolerate that for five more.


class Answer(NamedTuple):
    is_yes: bool
    status: JsonObject
    stderr: str

    def judge(self, *, holds: bool) -> Verdict:
        """Return the verdict, given whether a yes would have been true."""
        if self.is_yes:
            return "yes" if holds else "wrong yes"
        if " race " in self.stderr:
            return "race"
        return "wrong no" if holds else "no"


def ask(cluster: Kube32, manifests: Sequence[JsonObject], *options: str) -> Answer:
    stdout = io.TextIOWrapper(io.BytesIO(), encoding="utf-8")
    with TemporaryDirectory() as directory, redirect_stdout(stdout), redirect_stderr(io.StringIO()) as stderr:
        path = Path(directory, "app.json")
        path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": manifests}))
        files = ["-f", str(path)] if manifests else []
        exit_code = main.run(["preview", "--server", cluster.url, "-o", "json", *files, *options])
    stdout.seek(0)
    output = stdout.read()
    assert output, stderr.getvalue()
    return Answer(exit_code == 0, json.loads(output)["status"], stderr.getvalue())


def has_all_pods(cluster: Kube32, objects: Sequence[JsonObject]) -> bool:
    """Return whether the workloads among `objects` have all their pods, and these are ready."""
    ready, unready = count_pods(cluster)
    return ready >= count_replicas(objects) and not any(unready[obj["metadata"]["name"]] for obj in objects)


def list_surviving_workloads(cluster: Kube32, scenario: Scenario) -> list[JsonObject]:
    """Return the existing workloads, without the bare pods that were lost before the question was asked."""
    ready, unready = count_pods(cluster)
    return [obj for obj in scenario.existing if obj["metadata"]["name"] in ready + unready]


def check_apply(scenario: Scenario) -> Verdict:
    with scenario.start() as cluster:
        answer = ask(cluster, scenario.manifests)
        apply(cluster, scenario.manifests)
        return answer.judge(holds=has_all_pods(cluster, scenario.manifests))


def check_how_many(scenario: Scenario) -> Verdict | None:
    workload = next((obj for obj in scenario.manifests if obj["kind"] == "Deployment"), None)
    if workload is None:
        return None
    with scenario.start() as cluster:
        count = ask(cluster, [workload], "--how-many").status["capacity"]["rounds"]

    def fits(replicas: int) -> bool:
        scaled = {**workload, "spec": {**workload["spec"], "replicas": replicas}}
        with scenario.start() as cluster:
            before, _ = count_pods(cluster)
            preemptions = count_preemptions(cluster)
            apply(cluster, [scaled])
            is_harmless = count_pods(cluster)[0] >= before and count_preemptions(cluster) == preemptions
            return is_harmless and has_all_pods(cluster, [scaled])

    if count and not fits(count):
        return "wrong yes"
    if fits(count + 1):
        return "wrong no"
    return "yes" if count else "no"


def count_preemptions(cluster: Kube32) -> int:
    return sum(event["reason"] == "Preempted" for event in cluster.events())


def copy_nodes(scenario: Scenario, counts: dict[str, int]) -> list[JsonObject]:
    """Build new nodes, given their numbers by the name of the node that they are like."""
    like = {node["metadata"]["name"]: node["metadata"] for node in scenario.nodes}
    return [
        build_node(f"{name}-new-{number}", like[name]["annotations"][RUNS_AS], like[name]["labels"][ZONE])
        for name, count in counts.items()
        for number in range(1, count + 1)
    ]


def check_nodes_needed(scenario: Scenario) -> Verdict:
    with scenario.start() as cluster:
        answer = ask(cluster, scenario.manifests, "--nodes-needed")
        counts = {item["like"]: item["count"] for item in answer.status["nodesNeeded"]["nodes"]}
        if not answer.is_yes:  # Plenty of nodes must not help either.
            counts = {node["metadata"]["name"]: 8 // len(scenario.nodes) for node in scenario.nodes}
        existing = list_surviving_workloads(cluster, scenario)
        apply(cluster, copy_nodes(scenario, counts))
        apply(cluster, scenario.manifests)
        return answer.judge(holds=has_all_pods(cluster, [*existing, *scenario.manifests]))


def keeps_pods_without(scenario: Scenario, node: str, remove: Callable[[Kube32, str], bool]) -> bool:
    """Apply the file, and return whether its pods run, and whether every pod runs again once `remove` took a node."""
    objects = [*scenario.existing, *scenario.manifests]
    with scenario.start() as cluster:
        apply(cluster, scenario.manifests)
        if not has_all_pods(cluster, scenario.manifests):
            return False
        before, _ = count_pods(cluster)
        elsewhere, _ = count_pods(cluster, without_node=node)
        for obj in objects:
            if obj["kind"] == "DaemonSet":
                before[obj["metadata"]["name"]] = elsewhere[obj["metadata"]["name"]]
        return remove(cluster, node) and count_pods(cluster, without_node=node)[0] >= before


def fail_node(cluster: Kube32, node: str) -> bool:
    cluster.fault(f"node/{node}")
    cluster.advance(EVICTION_SECONDS)
    return True


def drain_node(cluster: Kube32, node: str) -> bool:
    """Do what `kubectl drain --ignore-daemonsets` does in a cluster without budgets, and return whether it finishes."""
    cluster.patch(f"node/{node}", {"spec": {"unschedulable": True}})
    pods = [pod["metadata"] for pod in cluster.list("pods", fields=f"spec.nodeName={node}")]
    if not all("ownerReferences" in pod for pod in pods):
        return False
    for pod in pods:
        if pod["ownerReferences"][0]["kind"] != "DaemonSet":
            cluster.delete(f"pod/{pod['name']}")
    apply(cluster, [])
    return True


def check_survive(scenario: Scenario) -> Verdict:
    with scenario.start() as cluster:
        answer = ask(cluster, scenario.manifests, "--survive", "node")
    # Start with the failure that the answer calls worst, because one that strands a pod settles the matter.
    worst = answer.status["survival"]["worst"]["name"]
    names = sorted((node["metadata"]["name"] for node in scenario.nodes), key=lambda name: name != worst)
    return answer.judge(holds=all(keeps_pods_without(scenario, name, fail_node) for name in names))


def check_drain(scenario: Scenario) -> Verdict:
    with scenario.start() as cluster:
        answer = ask(cluster, scenario.manifests, "--drain", "n0")
    return answer.judge(holds=keeps_pods_without(scenario, "n0", drain_node))


def make_change(cluster: Kube32, change: JsonObject, workload: JsonObject) -> None:
    """Do what one row of `--explain` says, to the cluster or to the manifest `workload`."""
    spec = get_pod_spec(workload)
    name = change["object"].rpartition("/")[2]
    match change["kind"]:
        case "request":
            spec["containers"][0]["resources"]["requests"]["memory"] = change["to"]
        case "selector":
            spec.pop("nodeSelector", None)
        case "affinity":
            spec.pop("affinity", None)
        case "toleration":
            spec["tolerations"] = [*spec.get("tolerations", ()), change["to"]]
        case "priority":
            cluster.apply(build_priority_class("raised", change["to"]))
            spec["priorityClassName"] = "raised"
        case "uncordon":
            cluster.patch(f"node/{name}", {"spec": {"unschedulable": False}})
        case "board":
            like = change["text"].partition(" like ")[2]
            zone = cluster.get(f"node/{like}")["metadata"]["labels"][ZONE] if like else change["text"].split()[-1]
            cluster.apply(build_node(name, change["to"], zone))
        case "delete" if "scale down Deployment" in change["text"]:
            reference = f"deployment/{name.partition('-')[0]}"
            cost = {"controller.kubernetes.io/pod-deletion-cost": "-1"}
            if "pod-deletion-cost" in change["text"]:
                cluster.patch(f"pod/{name}", {"metadata": {"annotations": cost}})
            cluster.patch(reference, {"spec": {"replicas": cluster.get(reference)["spec"]["replicas"] - 1}})
        case "delete":
            cluster.delete(f"pod/{name}")
        case _:
            raise AssertionError(f"this test cannot make the change {change}")


def get_workload_name(pod: str) -> str:
    return pod.rpartition("/")[2].partition("-")[0]


def remedy_holds(
    scenario: Scenario, name: str, changes: Sequence[JsonObject], ready: Counter[str], unready: Counter[str]
) -> bool:
    """Make changes for the workload `name`, apply the file, and return whether that helps without unnamed harm.

    `ready` and `unready` count the pods that there would be without the changes.
    """
    scenario = deepcopy(scenario)
    workload = next(obj for obj in (*scenario.existing, *scenario.manifests) if obj["metadata"]["name"] == name)
    original = deepcopy(workload)
    deleted = [change["object"] for change in changes if change["kind"] == "delete"]
    named = {get_workload_name(pod) for pod in (*deleted, *changes[0].get("victims", ()))}
    with scenario.start() as cluster:
        before, _ = count_pods(cluster)
        if not set(deleted) <= {f"pod/default/{pod['metadata']['name']}" for pod in cluster.list("pods")}:
            return False
        for change in changes:
            make_change(cluster, change, workload)
        if workload != original and workload not in scenario.manifests:
            if workload["kind"] in ("Pod", "Job"):  # Their pod spec is immutable.
                cluster.delete(f"{workload['kind'].lower()}/{name}")
                apply(cluster, [])
            cluster.apply(workload)
        apply(cluster, [])
        apply(cluster, scenario.manifests)
        now_ready, now_unready = count_pods(cluster)
    is_helped = now_ready[name] > ready[name] and now_unready[name] <= changes[0].get("stillPending", 0)
    harmed = {*(ready - now_ready), *(now_unready - unready)}
    # A pod that ran before must not be lost to a preemption, even if the file alone would have that effect too.
    lost = set(before - now_ready) if changes[0]["kind"] == "board" else set()
    return is_helped and harmed | lost <= named


def check_explain(scenario: Scenario) -> Verdict | None:
    """Explain a pod of the file, or else a pending pod of the cluster. Each suggested remedy is a yes."""
    with scenario.start() as cluster:
        if scenario.manifests:
            names = [item["pod"] for item in ask(cluster, scenario.manifests).status["placements"] if not item["node"]]
        else:
            names = [pod["metadata"]["name"] for pod in cluster.list("pods") if not pod["spec"].get("nodeName")]
        if not names:
            return None
        status = ask(cluster, scenario.manifests, "--explain", names[0]).status
        apply(cluster, scenario.manifests)
        ready, unready = count_pods(cluster)
    name = get_workload_name(names[0])
    if status["fits"]:
        return "wrong yes" if unready[name] else "yes"
    remedies = [[change] for change in status["changes"]] or list(filter(None, [status["pair"]]))
    if remedies:
        return "yes" if all(remedy_holds(scenario, name, item, ready, unready) for item in remedies) else "wrong yes"
    node_type = scenario.nodes[0]["metadata"]["annotations"][RUNS_AS]
    one_more = {"kind": "board", "object": "node/n0-new", "to": node_type, "text": "add one node like n0"}
    return "wrong no" if remedy_holds(scenario, name, [one_more], ready, unready) else "no"


class Question(NamedTuple):
    """A kind of question.

    Attributes:
        check: Returns None if the question makes no sense in a scenario.
        spare_nodes: The nodes that a scenario gets in addition, so that not every answer is no.
        has_file: If false, the scenario's file is applied before the question is asked.
    """

    check: Callable[[Scenario], Verdict | None]
    spare_nodes: int = 0
    has_file: bool = True


QUESTIONS = {
    "apply": Question(check_apply, spare_nodes=1),
    "explain": Question(check_explain),
    "explain-pending": Question(check_explain, has_file=False),
    "nodes-needed": Question(check_nodes_needed),
    "nodes-needed-pending": Question(check_nodes_needed, has_file=False),
    "survive": Question(check_survive, spare_nodes=2),
    "drain": Question(check_drain, spare_nodes=2),
    "how-many": Question(check_how_many),
}


def check_random_question(name: str, scheduler: str, seed: int) -> tuple[Verdict, Scenario]:
    question = QUESTIONS[name]
    rng = random.Random(f"{name} {scheduler} {seed}")
    while True:
        scenario = generate_scenario(rng, scheduler, spare_nodes=question.spare_nodes)
        if not question.has_file:
            scenario = replace(scenario, existing=[*scenario.existing, *scenario.manifests], manifests=[])
        if verdict := question.check(scenario):
            return verdict, scenario
