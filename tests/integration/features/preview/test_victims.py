"""Test that a preview lists every pod that a change would evict."""

import random

import pytest

from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, PODS, PRIORITY_CLASSES
from kube32_sim.cluster.engine import Engine
from tests.integration.features.preview.exports import pod_denying_policy, running, workload
from tests.integration.features.preview.helpers import (
    HOSTNAME,
    NODES,
    machine,
    named,
    names_of,
    preview,
    requesting,
    status_of,
)
from tests.support.endless_preemption import HIGH, build_affinity
from tests.support.endless_preemption import URGENT as LOOPING_POD
from tests.support.objects import named_pod
from tests.support.seeds import choose_size, seeds

both_profiles = pytest.mark.parametrize("profile", ["kestrel", "kubernetes"])

PRIORITIES = (0, 5, 9)
CLASSES = [named("scheduling.k8s.io/v1", "PriorityClass", f"p{value}", value=value) for value in PRIORITIES]


def build_spec(cpu: str, priority: int, **fields) -> JsonObject:
    return {"containers": requesting(cpu), "priority": priority, "priorityClassName": f"p{priority}", **fields}


NEAR_DB = build_affinity("podAffinity", "db", HOSTNAME)
URGENT = named_pod("urgent", **build_spec("3", 9, nodeSelector={HOSTNAME: "a"}))
CHAIN = [*NODES, *CLASSES, *running("middle", "a", **build_spec("3", 5)), *running("low", "b", **build_spec("2", 0))]
FULL_NODE = [
    machine("a"),
    *CLASSES,
    *running("db", "a", **build_spec("2", 9)),
    *running("low", "a", **build_spec("2", 0)),
]
SMALL_NODE = machine("c", amounts={"cpu": "2", "memory": "1Gi", "pods": "10"})
STOPPED_DB = workload("db", 0, **build_spec("2", 9))


@both_profiles
def test_victim_of_a_replacement_is_listed_under_the_pod_that_started_the_chain(preview_files, profile):
    (placement,) = status_of(preview_files(CHAIN, [URGENT], "--profile", profile))["placements"]
    assert placement["victims"] == [
        {"pod": "default/middle-0", "priority": 5, "node": "b"},
        {"pod": "default/low-0", "priority": 0, "node": None, "phase": "Pending"},
    ]


@both_profiles
def test_indirect_victim_that_moves_is_shown_with_its_node_instead_of_a_warning(preview_files, profile):
    result = preview_files([SMALL_NODE, *CHAIN], [URGENT], "--profile", profile, output="wide")
    assert "evicts 2: default/middle-0 (to b), default/low-0 (to c)" in result.stdout
    assert "fits after evicting 1 pod" in result.stdout
    assert "would also be replaced" not in result.stderr


@both_profiles
@pytest.mark.parametrize("question", ["--nodes-needed", "--survive=node", "--drain=a", "--explain=other"])
def test_answer_without_rows_names_the_victims_that_move(preview_files, profile, question):
    result = preview_files([SMALL_NODE, *CHAIN], [URGENT, named_pod("other")], "--profile", profile, question)
    assert "these pods would also be replaced: default/middle-0, default/low-0" in result.stderr


def test_explanation_of_a_pod_that_fits_names_its_victims_once(preview_files):
    result = preview_files([SMALL_NODE, *CHAIN], [URGENT], "--explain=urgent", output="table")
    assert "fits on a, evicting default/middle-0, default/low-0" in result.stdout
    assert "would also be replaced" not in result.stderr


def test_explanation_leaves_the_victims_of_a_pending_pod_to_a_warning(preview_files):
    existing = [SMALL_NODE, *FULL_NODE, named_pod("cache", **build_spec("3", 5))]
    result = preview_files(existing, [STOPPED_DB, workload("web")], "--explain=web-0")
    assert "victims" not in status_of(result)
    assert "would also be replaced: default/low-0" in result.stderr


def test_explanation_of_a_pod_that_does_not_start_names_the_victims_that_move(failing_preview):
    urgent = named_pod("urgent", **build_spec("3", 9, nodeSelector={HOSTNAME: "a"}))
    urgent["spec"]["containers"][0]["image"] = "Invalid"
    warnings = failing_preview([SMALL_NODE, *CHAIN], [urgent], "--explain=urgent")
    assert "would also be replaced: default/middle-0, default/low-0" in warnings


def test_how_many_names_a_victim_that_a_counted_replica_lets_a_pending_pod_move(passing_preview):
    cache = named_pod("cache", **build_spec("3", 5, affinity=NEAR_DB))
    existing = [machine("a"), SMALL_NODE, *CLASSES, cache, *running("low", "a", **build_spec("2", 0))]
    database = workload("db", **build_spec("1", 9, nodeSelector={HOSTNAME: "a"}))
    assert "would also be replaced: default/low-0" in passing_preview(existing, [database], "--how-many")


def test_how_many_names_the_victims_that_a_daemon_set_moves(passing_preview):
    manifests = [workload("agent", kind="DaemonSet", **URGENT["spec"]), workload("web", **build_spec("1", 0))]
    warnings = passing_preview([SMALL_NODE, *CHAIN], manifests, "--how-many")
    assert "would also be replaced: default/middle-0, default/low-0" in warnings


def test_how_many_omits_the_moved_victims_of_a_pod_that_it_does_not_count(preview_files):
    result = preview_files([SMALL_NODE, *CHAIN], [URGENT], "--how-many")
    assert status_of(result)["capacity"]["rounds"] == 0
    assert "would also be replaced" not in result.stderr


@both_profiles
def test_victim_of_a_pending_pod_that_the_change_lets_preempt_is_listed_under_the_new_pod(preview_files, profile):
    cache = named_pod("cache", **build_spec("3", 5, affinity=NEAR_DB))
    existing = [machine("a"), *CLASSES, cache, *running("low", "a", **build_spec("2", 0))]
    result = preview_files(existing, [workload("db", **build_spec("1", 9))], "--profile", profile)
    (placement,) = status_of(result)["placements"]
    assert result.exit_code == 0
    assert placement["pod"] == "db-0"
    assert placement["victims"] == [{"pod": "default/low-0", "priority": 0, "node": None, "phase": "Pending"}]


@both_profiles
def test_victim_that_a_new_pod_shares_with_a_pending_pod_is_listed_once(preview_files, profile):
    spec = build_spec("1500m", 5, affinity=NEAR_DB)
    existing = [machine("a"), *CLASSES, *running("low", "a", **build_spec("3", 0)), named_pod("cache", **spec)]
    manifests = [workload("web", **spec), workload("db", **build_spec("1", 9))]
    web, _ = status_of(preview_files(existing, manifests, "--profile", profile))["placements"]
    assert [victim["pod"] for victim in web["victims"]] == ["default/low-0"]


@both_profiles
def test_how_many_counts_a_replica_that_only_lets_a_pending_pod_preempt(preview_files, profile):
    cache = named_pod("cache", **build_spec("3", 5, affinity=NEAR_DB))
    existing = [machine("a"), *CLASSES, cache, *running("low", "a", **build_spec("3", 0))]
    result = preview_files(existing, [workload("db", **build_spec("1", 9))], "--profile", profile, "--how-many")
    assert status_of(result)["capacity"]["rounds"] == 1


def test_pending_pod_that_preempts_gets_its_own_row_if_the_change_adds_no_pod(preview_files):
    existing = [*FULL_NODE, named_pod("cache", **build_spec("3", 5))]
    (placement,) = status_of(preview_files(existing, [STOPPED_DB]))["placements"]
    assert placement["pod"] == "cache"
    assert placement["victims"] == [{"pod": "default/low-0", "priority": 0, "node": None, "phase": "Pending"}]


def test_row_of_an_unrelated_pod_names_the_pending_pod_that_preempts(preview_files):
    existing = [*FULL_NODE, named_pod("cache", **build_spec("3", 5))]
    result = preview_files(existing, [STOPPED_DB, workload("web")], output="table")
    assert "the pending pod default/cache evicts 1: default/low-0 (pending)" in result.stdout


def test_pending_pod_that_preempts_gets_no_row_if_the_new_pods_are_denied(preview_files):
    existing = [*FULL_NODE, *pod_denying_policy(), named_pod("cache", **build_spec("3", 5))]
    status = status_of(preview_files(existing, [STOPPED_DB, workload("web")]))
    assert names_of(status) == ["web-0", "low-1"]
    assert [victim["pod"] for victim in status["placements"][0]["victims"]] == ["default/low-0"]


def test_pending_pod_that_preempts_but_does_not_start_does_not_fail_a_scale_down(passing_preview):
    cache = named_pod("cache", **build_spec("3", 5))
    cache["spec"]["containers"][0]["image"] = "Invalid"
    warnings = passing_preview([*FULL_NODE, cache], [STOPPED_DB])
    assert "preempted pods would get no new node: default/low-0" in warnings


def test_victim_of_a_pending_pod_that_still_does_not_run_gets_a_warning(passing_preview):
    cache = named_pod("cache", **build_spec("3", 5, affinity=NEAR_DB))
    cache["spec"]["containers"][0]["image"] = "Invalid"
    existing = [machine("a"), *CLASSES, cache, *running("low", "a", **build_spec("2", 0))]
    warnings = passing_preview(existing, [workload("db", **build_spec("1", 9))])
    assert "preempted pods would get no new node: default/low-0" in warnings


def test_pod_that_preempts_in_vain_lists_its_victim_once(preview_files):
    result = preview_files([machine("a"), HIGH, *running("batch", "a")], [LOOPING_POD], output="table")
    assert result.exit_code == 1
    assert "has to preempt them again; evicts 1: default/batch-0 (to a)" in result.stdout


def test_row_of_a_preempted_preemptor_names_each_eviction_once(preview_files):
    existing = [machine("a"), *CLASSES, *running("low", "a", **build_spec("3", 0))]
    manifests = [named_pod("middle", **build_spec("3", 5)), URGENT]
    result = preview_files(existing, manifests, "--profile", "kestrel", output="table")
    assert "Preempted by default/urgent on node a; evicts 1: default/low-0 (pending)\n" in result.stdout


def test_victim_of_a_temporary_pod_of_a_rollout_is_listed(preview_simulator):
    """The Deployment first scales up its old pods, and only those are too large to fit beside `low`."""
    existing = [*CLASSES, named_pod("low", **build_spec("2", 0)), workload("web", **build_spec("3", 9))]
    result = preview_simulator(existing, [workload("web", 2, **build_spec("100m", 9))])
    assert "evicts 1: default/low (deleted)" in result.stdout


def generate_workload(step: int, rng: random.Random, nodes: int) -> JsonObject:
    """Generate a Deployment or a pod.

    Chains of preemptions are rare by chance. So the first step starts pods of medium priority, the next two fill the
    other nodes with pods of low priority, and most urgent pods cannot choose their node.
    """
    name = f"app{step}"
    priority = (5, 0, 0)[step] if step < 3 else rng.choice((*PRIORITIES, 9, 9))
    spec = build_spec(rng.choice(("1", "2", "2500m", "3", "3")), priority)
    if priority == 9 and rng.random() < 0.8:
        spec["nodeSelector"] = {HOSTNAME: f"linux-{rng.randrange(nodes)}"}
    return workload(name, rng.randint(1, 2), **spec) if rng.random() < 0.7 else named_pod(name, **spec)


async def list_running_pods(cluster: Engine) -> dict[str, str]:
    """Return the `namespace/name` of each running pod, by UID."""
    pods = (await cluster.client.list(PODS)).items
    return {pod["metadata"]["uid"]: get_namespaced_name(pod) for pod in pods if pod["status"]["phase"] == "Running"}


@both_profiles
@pytest.mark.parametrize("seed", seeds(choose_size(range(8, 18), long=range(200))))  # 9 has a chain.
async def test_preview_lists_the_pods_that_a_random_history_evicts(profile: str, seed: int) -> None:
    rng = random.Random(seed)
    nodes = rng.randint(2, 4)
    async with Engine(profile=profile, clock="virtual", nodes=f"linux={nodes}", seed=seed) as cluster:
        for priority_class in CLASSES:
            await cluster.client.create(PRIORITY_CLASSES, "", priority_class)
        await cluster.advance("5s")
        for step in range(6):
            manifest = generate_workload(step, rng, nodes)
            before = await list_running_pods(cluster)
            status = await preview(cluster, objects=[manifest])
            await cluster.client.create(PODS if manifest["kind"] == "Pod" else DEPLOYMENTS, "default", manifest)
            await cluster.advance("60s")
            after = await list_running_pods(cluster)
            evicted = {name for uid, name in before.items() if uid not in after}
            listed = {victim["pod"] for item in status["placements"] for victim in item.get("victims", ())}
            assert listed.intersection(before.values()) == evicted, (manifest, status.get("warnings"))
