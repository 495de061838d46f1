"""Ask each question, and do what its answer says. To check another kind of answer, add a function to `QUESTIONS`."""

import io
import json
import random
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from copy import deepcopy
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cli import main
from kube32_sim.testing import Kube32
from tests.integration.features.preview.acting.fleets import build_nodes, generate_fleet, iter_purchases
from tests.integration.features.preview.acting.scenarios import (
    CONTROL_PLANE,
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
    list_waiting_pods,
)
from tests.integration.features.preview.acting.witness import Witness

# A no that names a race is right even if this cluster happens to win the race, but only if the race has a witness.
# A purchase that holds is a wrong count if a smaller one does too.
Verdict = Literal["yes", "no", "race", "wrong yes", "wrong no", "wrong count"]
MAX_RUN_PURCHASES = 40  # for one fleet. Few have more that could hold, and each takes several clusters.
EVICTION_SECONDS = 480  # A failed node is noticed within a minute, and its pods tolerate that for five more.
SLOW_TAINT_SECONDS = 100  # Kubernetes taints one node in this time, if most of a large zone has failed.


class Answer(NamedTuple):
    is_yes: bool
    status: JsonObject
    stderr: str
    has_witness: bool

    def judge(self, *, holds: bool) -> Verdict:
        """Return the verdict, given whether a yes would have been true."""
        if self.is_yes:
            return "yes" if holds else "wrong yes"
        if " race " in self.stderr:
            return "race" if self.has_witness else "wrong no"
        return "wrong no" if holds else "no"


def ask(cluster: Kube32, manifests: Sequence[JsonObject], *options: str) -> Answer:
    stdout = io.TextIOWrapper(io.BytesIO(), encoding="utf-8")
    with TemporaryDirectory() as directory, redirect_stdout(stdout), redirect_stderr(io.StringIO()) as stderr:
        path = Path(directory, "app.json")
        path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": manifests}))
        files = ["-f", str(path)] if manifests else []
        witness = Witness(counts_nodes="--survive" in options or "--drain" in options)
        with witness.watch():
            exit_code = main.run(["preview", "--server", cluster.url, "-o", "json", *files, *options])
    stdout.seek(0)
    output = stdout.read()
    assert output, stderr.getvalue()
    return Answer(exit_code == 0, json.loads(output)["status"], stderr.getvalue(), witness.has_seen_race)


def has_all_pods(cluster: Kube32, objects: Sequence[JsonObject]) -> bool:
    """Return whether the workloads among `objects` have all their pods, and these are ready."""
    ready, unready = count_pods(cluster)
    return ready >= count_replicas(objects) and not any(unready[obj["metadata"]["name"]] for obj in objects)


def list_surviving_workloads(cluster: Kube32, scenario: Scenario) -> list[JsonObject]:
    """Return the existing workloads, without the bare pods that were lost before the question was asked."""
    ready, unready = count_pods(cluster)
    return [
        obj for obj in scenario.existing if obj["kind"] == "Deployment" or obj["metadata"]["name"] in ready + unready
    ]


def check_apply(scenario: Scenario) -> Verdict:
    with scenario.start() as cluster:
        answer = ask(cluster, scenario.manifests)
        apply(cluster, scenario.manifests)
        return answer.judge(holds=has_all_pods(cluster, scenario.manifests))


def check_update(scenario: Scenario) -> Verdict | None:
    """Roll out a new template for the last Deployment."""
    deployments = [obj for obj in scenario.existing if obj["kind"] == "Deployment"]
    if not deployments:
        return None
    updated = deepcopy(deployments[-1])
    updated["spec"]["template"]["metadata"]["annotations"] = {"version": "2"}
    return check_apply(replace(scenario, manifests=[updated]))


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


def move_pods(cluster: Kube32, scenario: Scenario, keys: Sequence[str]) -> None:
    """Delete pods, and create those without a controller again."""
    names = [key.rpartition("/")[2] for key in keys]
    if not names:
        return
    for name in names:
        cluster.delete(f"pod/{name}")
    apply(cluster, [])
    apply(cluster, [obj for obj in scenario.existing if obj["kind"] == "Pod" and obj["metadata"]["name"] in names])


class Purchase(NamedTuple):
    """The nodes to add, and the pods to move afterwards. With `is_last`, the file is applied before both."""

    nodes: Sequence[JsonObject] = ()
    moves: Sequence[str] = ()
    is_last: bool = False


def read_purchase(scenario: Scenario, plan: JsonObject) -> Purchase:
    nodes = build_nodes(
        scenario, [(item["like"], item["zone"]) for item in plan["nodes"] for _ in range(item["count"])]
    )
    actions = [step["action"] for step in plan["steps"]]
    return Purchase(nodes, plan.get("move", ()), is_last=actions[:1] == ["applyManifests"])


@contextmanager
def start_with_file(scenario: Scenario, purchase: Purchase | None) -> Iterator[Kube32 | None]:
    """Make the purchase and apply the file. Yield None unless its pods run, and after a purchase all others too."""
    with scenario.start() as cluster:
        wanted = list(scenario.manifests)
        if purchase is not None:
            wanted += list_surviving_workloads(cluster, scenario)
            if purchase.is_last:
                apply(cluster, scenario.manifests)
            apply(cluster, purchase.nodes)
            move_pods(cluster, scenario, purchase.moves)
        if purchase is None or not purchase.is_last:
            apply(cluster, scenario.manifests)
        yield cluster if has_all_pods(cluster, wanted) else None


def check_purchase(scenario: Scenario, options: Sequence[str], *, is_fleet: bool = False) -> Verdict:
    """Ask which nodes to add, with the `options` of `--survive` if there are any, and try each plan of the answer.

    After a no, plenty of nodes must not help either. For a fleet, neither may any other purchase of up to six nodes,
    and after a yes, no smaller one may hold.
    """
    question = ["--survive", *options] if options else []
    with scenario.start() as cluster:
        answer = ask(cluster, scenario.manifests, "--nodes-needed", *question)
        waiting = list_waiting_pods(cluster)
    needed = answer.status["nodesNeeded"]

    def holds(purchase: Purchase) -> bool:
        if options:
            return survives(scenario, answer, options, purchase)
        with start_with_file(scenario, purchase) as cluster:
            return cluster is not None

    def holds_without_luck(purchase: Purchase) -> bool:
        if not holds(purchase):
            return False
        with scenario.start() as cluster:
            apply(cluster, purchase.nodes)
            move_pods(cluster, scenario, purchase.moves)
            return ask(cluster, scenario.manifests, *question or ["--nodes-needed"]).judge(holds=True) != "race"

    if "afterManifests" in needed and not holds(read_purchase(scenario, needed["afterManifests"])):
        return "wrong yes"
    if answer.is_yes:
        verdict = answer.judge(holds=holds(read_purchase(scenario, needed)))
    else:
        places = [(node["metadata"]["name"], node["metadata"]["labels"][ZONE]) for node in scenario.nodes]
        verdict = answer.judge(holds=holds(Purchase(build_nodes(scenario, places * (8 // len(places))), waiting)))
    if is_fleet and verdict in ("yes", "no"):
        others = iter_purchases(scenario, options, fewer_than=needed["total"] if answer.is_yes else None)
        if any(holds_without_luck(Purchase(nodes, waiting)) for nodes in islice(others, MAX_RUN_PURCHASES)):
            return "wrong count" if answer.is_yes else "wrong no"
    return verdict


def check_nodes_needed(scenario: Scenario) -> Verdict:
    return check_purchase(scenario, ())


def keeps_pods_without(
    scenario: Scenario,
    nodes: Sequence[str],
    remove: Callable[[Kube32, Sequence[str]], bool],
    purchase: Purchase | None = None,
) -> bool:
    """Apply the file, and return whether its pods run, and whether every pod runs again once `remove` took `nodes`."""
    with start_with_file(scenario, purchase) as cluster:
        if cluster is None:
            return False
        before, _ = count_pods(cluster)
        elsewhere, _ = count_pods(cluster, without_nodes=nodes)
        # A pod that waits on one of the nodes still needs a place.
        for name in list_waiting_pods(cluster):
            before[get_workload_name(name)] += cluster.get(f"pod/{name}")["spec"]["nodeName"] in nodes
        for obj in (*scenario.existing, *scenario.manifests):
            if obj["kind"] == "DaemonSet":
                before[obj["metadata"]["name"]] = elsewhere[obj["metadata"]["name"]]
        return remove(cluster, nodes) and count_pods(cluster, without_nodes=nodes)[0] >= before


def fail_nodes(cluster: Kube32, nodes: Sequence[str]) -> bool:
    """Return False if the control plane is among the nodes. The simulated one would keep running."""
    if any(CONTROL_PLANE in cluster.get(f"node/{node}")["metadata"]["labels"] for node in nodes):
        return False
    for node in nodes:
        cluster.fault(f"node/{node}")
    cluster.advance(EVICTION_SECONDS + SLOW_TAINT_SECONDS * (len(nodes) - 1))
    return True


def drain_node(cluster: Kube32, nodes: Sequence[str]) -> bool:
    """Do what `kubectl drain --ignore-daemonsets` does in a cluster without budgets, and return whether it finishes."""
    (node,) = nodes
    cluster.patch(f"node/{node}", {"spec": {"unschedulable": True}})
    pods = [pod["metadata"] for pod in cluster.list("pods", fields=f"spec.nodeName={node}")]
    if not all("ownerReferences" in pod for pod in pods):
        return False
    for pod in pods:
        if pod["ownerReferences"][0]["kind"] != "DaemonSet":
            cluster.delete(f"pod/{pod['name']}")
    apply(cluster, [])
    return True


def survives(scenario: Scenario, answer: Answer, options: Sequence[str], purchase: Purchase | None = None) -> bool:
    """Return whether the pods survive each failure that the `options` of `--survive` ask about."""
    domains: dict[str, list[str]] = {}
    for node in (*scenario.nodes, *(purchase.nodes if purchase else ())):
        name = node["metadata"]["name"]
        labels = node["metadata"]["labels"]
        if not ("--workers-only" in options and CONTROL_PLANE in labels):
            domains.setdefault(labels[ZONE] if "zone" in options else name, []).append(name)
    # Start with the failure that the answer calls worst, because one that strands a pod settles the matter.
    worst = answer.status["survival"]["worst"]["name"]
    names = sorted(domains, key=lambda name: name != worst)
    return all(keeps_pods_without(scenario, domains[name], fail_nodes, purchase) for name in names)


def check_survive(options: Sequence[str], scenario: Scenario) -> Verdict:
    with scenario.start() as cluster:
        answer = ask(cluster, scenario.manifests, "--survive", *options)
    return answer.judge(holds=survives(scenario, answer, options))


def check_nodes_to_survive(options: Sequence[str], scenario: Scenario) -> Verdict:
    return check_purchase(scenario, options)


def check_fleet(options: Sequence[str], scenario: Scenario) -> Verdict:
    return check_purchase(scenario, options, is_fleet=True)


def check_drain(scenario: Scenario) -> Verdict:
    with scenario.start() as cluster:
        answer = ask(cluster, scenario.manifests, "--drain", "n0")
    return answer.judge(holds=keeps_pods_without(scenario, ["n0"], drain_node))


def make_change(cluster: Kube32, change: JsonObject, workload: JsonObject) -> None:
    """Do what one row of `--explain` says, to the cluster or to the manifest `workload`."""
    spec = get_pod_spec(workload)
    name = change["object"].rpartition("/")[2]
    match change["kind"]:
        case "request":
            resource = change["field"].rpartition("[")[2].removesuffix("]")
            spec["containers"][0]["resources"]["requests"][resource] = change["to"]
        case "selector":
            spec.pop("nodeSelector", None)
        case "affinity":
            spec.pop("affinity", None)
        case "toleration":
            spec["tolerations"] = [*spec.get("tolerations", ()), change["to"]]
        case "priority":
            cluster.apply(build_priority_class("raised", change["to"]))
            spec["priorityClassName"] = "raised"
        case "uncordon" | "cordon":
            cluster.patch(f"node/{name}", {"spec": {"unschedulable": change["to"]}})
        case "board":
            addition = change["text"].partition(", then ")[0]
            like = addition.partition(" like ")[2]
            zone = cluster.get(f"node/{like}")["metadata"]["labels"][ZONE] if like else addition.split()[-1]
            cluster.apply(build_node(name, change["to"], zone))
        case "delete" if "scale down" in change["text"]:
            kind = "statefulset" if "StatefulSet" in change["text"] else "deployment"
            reference = f"{kind}/{name.partition('-')[0]}"
            cost = {"controller.kubernetes.io/pod-deletion-cost": "-1"}
            if "pod-deletion-cost" in change["text"]:
                cluster.patch(f"pod/{name}", {"metadata": {"annotations": cost}})
            cluster.patch(reference, {"spec": {"replicas": cluster.get(reference)["spec"]["replicas"] - 1}})
        case "delete":
            cluster.delete(f"pod/{name}")
        case "move":
            pass  # It follows the other changes.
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
        move_pods(cluster, scenario, [change["move"] for change in changes if "move" in change])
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
        placements = ask(cluster, scenario.manifests).status["placements"] if scenario.manifests else []
        if scenario.manifests:
            names = [item["pod"] for item in placements if not item["node"]]
        else:
            pending = [pod["metadata"]["name"] for pod in cluster.list("pods") if not pod["spec"].get("nodeName")]
            names = list_waiting_pods(cluster) + pending
        if not names:
            return None
        answer = ask(cluster, scenario.manifests, "--explain", names[0])
        status = answer.status
        is_waiting = names[0] in list_waiting_pods(cluster)
        apply(cluster, scenario.manifests)
        ready, unready = count_pods(cluster)
    name = get_workload_name(names[0])
    if status["fits"]:
        return "wrong yes" if unready[name] else "yes"
    remedies = [[change] for change in status["changes"]] or list(filter(None, [status["pair"]]))
    if placements and remedies:
        # The workload may have won a race here that it lost in the preview. The user sees only the preview's result.
        # Without a remedy, the true count stands, or that win would be credited to the node that is added below.
        shown = sum(get_workload_name(item["pod"]) == name for item in placements if item["node"])
        ready[name] = min(ready[name], shown)
    if remedies:
        return "yes" if all(remedy_holds(scenario, name, item, ready, unready) for item in remedies) else "wrong yes"
    node_type = scenario.nodes[0]["metadata"]["annotations"][RUNS_AS]
    one_more = {"kind": "board", "object": "node/n0-new", "to": node_type, "text": "add one node like n0"}
    if is_waiting:
        one_more["move"] = names[0]
    return answer.judge(holds=remedy_holds(scenario, name, [one_more], ready, unready))


class Question(NamedTuple):
    """A kind of question.

    Attributes:
        check: Returns None if the question makes no sense in a scenario.
        spare_nodes: The nodes that a scenario gets in addition, so that not every answer is no.
        has_file: If false, the scenario's file is applied before the question is asked.
        limit_chance: The share of workloads whose limit exceeds their request, which can make pods wait on boards.
        is_fleet: The scenario is a mixed fleet, whose purchases can be enumerated.
    """

    check: Callable[[Scenario], Verdict | None]
    spare_nodes: int = 0
    has_file: bool = True
    limit_chance: float = 0.1
    is_fleet: bool = False


QUESTIONS = {
    "apply": Question(check_apply, spare_nodes=1),
    "update": Question(check_update, spare_nodes=1, has_file=False, limit_chance=0.8),
    "explain": Question(check_explain),
    "explain-pending": Question(check_explain, has_file=False),
    "nodes-needed": Question(check_nodes_needed),
    "nodes-needed-pending": Question(check_nodes_needed, has_file=False),
    "explain-waiting": Question(check_explain, has_file=False, limit_chance=0.8),
    "nodes-needed-waiting": Question(check_nodes_needed, has_file=False, limit_chance=0.8),
    "survive": Question(partial(check_survive, ["node"]), spare_nodes=2),
    "survive-workers": Question(partial(check_survive, ["zone", "--workers-only"]), spare_nodes=2),
    "nodes-to-survive": Question(partial(check_nodes_to_survive, ["node"])),
    "nodes-to-survive-workers": Question(partial(check_nodes_to_survive, ["zone", "--workers-only"]), spare_nodes=1),
    "fleet": Question(partial(check_fleet, []), is_fleet=True),
    "fleet-node": Question(partial(check_fleet, ["node", "--workers-only"]), is_fleet=True),
    "fleet-zone": Question(partial(check_fleet, ["zone", "--workers-only"]), is_fleet=True),
    "drain": Question(check_drain, spare_nodes=2),
    "how-many": Question(check_how_many),
}


def check_random_question(name: str, scheduler: str, seed: int) -> tuple[Verdict, Scenario]:
    question = QUESTIONS[name]
    rng = random.Random(f"{name} {scheduler} {seed}")
    while True:
        if question.is_fleet:
            scenario = generate_fleet(rng, scheduler)
        else:
            scenario = generate_scenario(
                rng, scheduler, spare_nodes=question.spare_nodes, limit_chance=question.limit_chance
            )
        if not question.has_file:
            scenario = replace(scenario, existing=[*scenario.existing, *scenario.manifests], manifests=[])
        if verdict := question.check(scenario):
            return verdict, scenario
