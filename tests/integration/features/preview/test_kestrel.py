"""Tests that the kestrel preview profile matches Kestrel on equivalent Kubernetes objects."""

from contextlib import suppress
from dataclasses import replace

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.results import CandidatePod, NodeResult, PreviewError, Victim
from kube32_sim.features.preview.scheduling.kestrel_input import load_kestrel
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kestrel.cluster import Cluster
from kube32_sim.kestrel.specs import InvalidSpecError, parse_node, parse_pod
from tests.integration.features.preview.translated import (
    REQUIRED,
    choose_node,
    node_object,
    on_node,
    placements,
    pod_from_kestrel,
    predict_pods,
    preview_operations,
    state_of,
    submitted_pods,
)
from tests.support import objects
from tests.unit.kestrel.sequences import sequence
from tests.unit.kestrel.shorthand import node, pod, term

GPU = [{"key": "hw", "value": "gpu", "effect": "NoSchedule"}]
EXAMPLE = [
    node("n-b", 4000, 8192, zone="a"),
    node("n-a", 4000, 8192, zone="b"),
    node("gpu-1", 8000, 16384, zone="a", labels={"hw": "gpu"}, taints=GPU),
    pod("api-1", 1000, 1024, limits={"cpu": 2000, "mem": 2048}),
    pod("api-2", 1000, 1024, limits={"cpu": 2000, "mem": 2048}),
    pod("train", 6000, 4096, selector={"hw": "gpu"}, tolerations=[{"key": "hw", "operator": "Exists"}]),
    pod("train-2", 6000, 4096, selector={"hw": "gpu"}),
]


def nodes_of(actual):
    return [placement.node for placement in actual]


def sized_pod(name, cpu, mem=0, **fields):
    """Build a Pod that requests millicores and MiB. The `fields` are those of a Kestrel pod."""
    return pod_from_kestrel(name, {"requests": {"cpu": cpu, "mem": mem}, **fields})


def test_filter_and_score_example_matches_kestrel():
    actual = preview_operations(EXAMPLE)
    assert nodes_of(actual) == ["n-a", "n-b", "gpu-1", ""]
    assert [placement.score for placement in actual] == [81, 81, 50, None]
    assert [placement.tied for placement in actual] == [("n-a", "n-b"), (), (), ()]
    assert actual[0].message == "Successfully assigned default/api-1 to n-a"
    reasons = "2 node(s) didn't match Pod's node affinity/selector"
    assert actual[3].message == f"0/3 nodes are available: 1 node(s) had untolerated taint(s), {reasons}."


def test_affinity_example_matches_kestrel():
    operations = [
        *(node(name, 4000, 8192, zone) for name, zone in (("a1", "east"), ("a2", "east"), ("b1", "west"))),
        *(pod(f"db-{number}", 500, 512, app="db", apart=[term("zone", app="db")]) for number in (1, 2, 3)),
        pod("cache-1", 500, 512, app="cache", near=[term("zone", app="db")]),
        pod("web-1", 500, 512, app="web", near=[term("node", app="web")]),
    ]
    assert nodes_of(preview_operations(operations)) == ["a1", "b1", "", "a2", "a1"]
    # Both zones already contain a db pod.
    assert preview_operations(operations)[2].message == (
        "0/3 nodes are available: 3 node(s) didn't match pod anti-affinity rules."
    )


def test_high_priority_pod_preempts_existing_pod():
    state = state_of(
        [node("n1", 4000, 8192), node("n2", 1000, 8192, "b", taints=[{"key": "dedicated", "effect": "NoSchedule"}])],
        on_node(sized_pod("new", cpu=500, mem=512), "n1", "2026-01-01T00:00:02Z"),
        on_node(sized_pod("old", cpu=2500, mem=512), "n1", "2026-01-01T00:00:01Z"),
    )
    urgent = sized_pod("urgent", cpu=2000, mem=512, priority=100)
    [actual] = placements(state, urgent, details=True)
    assert (actual.node, actual.score, actual.victims) == ("n1", None, (Victim("default/old", 0),))
    assert actual.message == "Successfully assigned default/urgent to n1 after evicting 1 pod"
    assert actual.node_results == (
        NodeResult("n1", "Insufficient cpu", detail="2 requested, 1 free of 4"),
        NodeResult("n2", "node(s) had untolerated taint(s)", detail="dedicated=:NoSchedule"),
    )


def test_victims_are_listed_in_eviction_order():
    operations = [
        node("n1", 10, 10),
        node("n2", 2, 10),
        pod("one", 5, priority=1),
        pod("two", 5, priority=0),
        pod("small", 2, priority=-1),
        pod("big", 10, priority=5, preemption="Never"),
        pod("bigger", 10, priority=9),
    ]
    actual = preview_operations(operations)
    assert nodes_of(actual) == ["", "", "n2", "", "n1"]
    assert actual[-1].victims == (Victim("default/two", 0), Victim("default/one", 1))
    assert actual[-1].message.endswith("after evicting 2 pods")


def test_victim_is_rescheduled_to_other_node():
    state = state_of([node("n1", 10), node("n2", 4)], on_node(sized_pod("moved", cpu=3), "n1"))
    [actual] = placements(state, sized_pod("big", cpu=9, priority=7))
    assert (actual.node, actual.victims) == ("n1", (Victim("default/moved", 0, "n2"),))


def test_node_results_give_reason_or_score_per_node():
    spec = {"requests": {"cpu": 1500, "mem": 3000}, "labels": {"app": "web"}, "selector": {"disk": "ssd"}}
    spec["affinity"] = {"pod_anti_affinity": [{"match": {"app": "db"}, "topology": "node"}]}
    capacity, ssd = {"cpu": 4000, "mem": 8192, "zone": "a"}, {"disk": "ssd"}
    state = ClusterState(
        [
            node_object("small", {**capacity, "cpu": 1000, "labels": ssd}),
            node_object("thin", {**capacity, "mem": 1536, "labels": ssd}),
            node_object("free", {**capacity, "labels": ssd}),
            node_object("plain", capacity),
            node_object("taken", {**capacity, "labels": ssd}),
        ],
        [on_node(sized_pod("db", cpu=0, labels={"app": "db"}), "taken")],
    )
    [actual] = placements(state, pod_from_kestrel("web", spec), details=True)
    assert actual.node_results == (
        NodeResult("free", score=62, percentages=(("cpu", 62), ("memory", 63))),
        NodeResult("plain", "node(s) didn't match Pod's node affinity/selector", detail="disk=ssd"),
        NodeResult("small", "Insufficient cpu", detail="1500m requested, 1 free of 1"),
        NodeResult("taken", "node(s) didn't match pod anti-affinity rules"),
        NodeResult("thin", "Insufficient memory", detail="3000Mi requested, 1536Mi free of 1536Mi"),
    )
    assert (actual.node, actual.score, actual.tied) == ("free", 62, ())


def test_empty_cluster_reports_no_nodes_available():
    [actual] = placements(ClusterState([], []), sized_pod("p", cpu=1, mem=1))
    assert (actual.node, actual.message) == ("", "no nodes available to schedule pods")


def random_operations(preset: str, seed: int):
    """Return the valid add_node and submit operations of a random sequence, one per name."""
    nodes, pods = {}, {}
    for operation in sequence(preset, seed):
        with suppress(InvalidSpecError):
            match operation:
                case ["add_node", str(name), spec] if parse_node(name, spec):
                    nodes.setdefault(name, operation)
                case ["submit", str(name), spec] if parse_pod(spec):
                    pods.setdefault(name, operation)
    return [*nodes.values()], [*pods.values()]


def translate_bound_pods(cluster, specs):
    """Return Kestrel's bound pods as Pods that started in the order in which it bound them."""
    return [
        on_node(pod_from_kestrel(name, specs[name]), item.node.name, format_rfc3339(item.seq))
        for name, item in reversed(cluster.pods.items())
        if item.node is not None
    ]


@pytest.mark.sample(2)
@pytest.mark.parametrize("preset", ["preemption", "affinity", "repelled", "stacks", "lonely", "static"])
def test_translated_cluster_gets_the_node_and_the_victims_that_kestrel_chooses(preset):
    placed = evicted = 0
    for seed in range(25):
        nodes, pods = random_operations(preset, seed)
        specs = {name: spec for _, name, spec in pods}
        cluster = Cluster()
        for _, name, spec in nodes:
            cluster.add_node(parse_node(name, spec))
        for name, spec in specs.items():
            new = pod_from_kestrel(name, spec)
            scheduler = load_kestrel(state_of(nodes, *translate_bound_pods(cluster, specs)), [CandidatePod(new)])
            decision = scheduler.algorithm.decide(scheduler.get_spec(new))
            chosen = decision.node or decision.nominated
            names = {item.entry.name: item.obj["metadata"]["name"] for item in scheduler.list_existing()}
            result = cluster.submit(name, parse_pod(spec))
            assert chosen == (result.node.name if result else ""), (seed, name)
            expected_victims = [victim.name for victim in result.victims] if result else []
            assert [names[key] for key in decision.victims] == expected_victims, (seed, name)
            placed += bool(result)
            evicted += len(expected_victims)
    assert placed > 100
    assert evicted or preset not in ("preemption", "stacks")


def test_ties_and_scores_match_node_results():
    """Consecutive equal pods also exercise the result cache."""
    operations = [node(f"n{number}", 10, 10) for number in range(4)]
    operations += [pod(f"p{number}", 1 + (number // 3) % 2, 1) for number in range(24)]
    with_details = placements(state_of(operations), *(item.obj for item in submitted_pods(operations)), details=True)
    assert any(placement.tied for placement in with_details)
    for placement, plain in zip(with_details, preview_operations(operations), strict=True):
        best = max((result.score for result in placement.node_results if result.is_feasible), default=None)
        names = tuple(result.node for result in placement.node_results if result.is_feasible and result.score == best)
        assert placement.score == best
        assert placement.tied == (names if len(names) > 1 else ())
        assert (plain.node, plain.score, plain.tied) == (placement.node, placement.score, placement.tied)


def eviction_order(*pods):
    """Return the order in which pods of equal priority are evicted from a full node."""
    size = len(pods)
    state = ClusterState([node_object("n", {"cpu": size, "mem": 1, "zone": "a"})], pods)
    urgent = [sized_pod(f"urgent-{number}", cpu=1, priority=9) for number in range(size)]
    return [placement.victims[0].pod for placement in placements(state, *urgent)]


def bound_pod(name, namespace="default", created="", scheduled="", started=""):
    obj = on_node(pod_from_kestrel(name, {"requests": {"cpu": 1, "mem": 0}}, namespace=namespace), "n", started)
    if created:
        obj["metadata"]["creationTimestamp"] = created
    if scheduled:
        condition = {"type": "PodScheduled", "status": "True", "lastTransitionTime": scheduled}
        obj["status"]["conditions"] = [{"type": "Ready", "lastTransitionTime": "2020-01-01T00:00:00Z"}, condition]
    return obj


def test_pod_age_uses_start_then_binding_then_creation_time():
    days = {day: f"2026-01-0{day}T00:00:00Z" for day in range(1, 10)}
    actual = eviction_order(
        bound_pod("untimed"),
        bound_pod("created", created=days[3]),
        bound_pod("scheduled", created=days[9], scheduled=days[2]),
        bound_pod("started", created=days[9], scheduled=days[8], started=days[1]),
    )
    assert actual == ["default/untimed", "default/created", "default/scheduled", "default/started"]


def test_pods_of_equal_age_are_ordered_by_name():
    at = "2026-01-01T00:00:00Z"
    actual = eviction_order(
        bound_pod("b", started=at), bound_pod("c", "a-space", started=at), bound_pod("a", started=at)
    )
    assert actual == ["default/b", "default/a", "a-space/c"]


def test_only_bound_unfinished_pods_use_resources():
    full = {"requests": {"cpu": 4, "mem": 0}}
    finished = [on_node(pod_from_kestrel(phase.lower(), full), "n") for phase in ("Succeeded", "Failed")]
    for item, phase in zip(finished, ("Succeeded", "Failed"), strict=True):
        item["status"]["phase"] = phase
    state = state_of([node("n", 4)], *finished, pod_from_kestrel("pending", full))
    assert choose_node(state, pod_from_kestrel("p", full)) == "n"
    terminating = on_node(pod_from_kestrel("going", full, deletionTimestamp="2026-01-01T00:00:00Z"), "n")
    assert choose_node(state_of([node("n", 4)], terminating), pod_from_kestrel("p", full)) == ""


def test_overcommitted_node_reports_negative_free_amount():
    state = state_of([node("n1", 4, 8), node("n2", 4, 8)], on_node(sized_pod("p", cpu=9, mem=1), "n1"))
    [actual] = placements(state, sized_pod("q", cpu=1, mem=1), details=True)
    assert actual.node_results[0] == NodeResult("n1", "Insufficient cpu", detail="1m requested, -5m free of 4m")
    assert actual.node == "n2"


def warnings_of(state, *pods):
    return format_warnings(predict_pods(state, *pods).warnings)


def test_supported_pods_produce_no_warnings():
    assert warnings_of(ClusterState([], [])) == []
    state = state_of([node("n1"), node("n2")])
    assert warnings_of(state, sized_pod("a", cpu=1, mem=1), sized_pod("b", cpu=1, mem=1)) == []


def test_exceeding_node_pod_limit_warns():
    state = state_of([node("n1"), node("n2")], on_node(sized_pod("there", cpu=1, mem=1), "n1"))
    state.nodes[0]["status"]["allocatable"]["pods"] = "2"
    state.nodes[1]["status"]["allocatable"]["pods"] = "110"
    pods = [sized_pod(f"p{number}", cpu=1, mem=1, selector={"kubernetes.io/hostname": "n1"}) for number in range(3)]
    assert warnings_of(state, *pods[:1]) == []
    expected = ["node n1 would exceed its pod limit of 2, which the kestrel profile does not enforce"]
    assert warnings_of(state, *pods) == expected
    crowd = [sized_pod(f"p{number}", cpu=1, mem=1, selector={"kubernetes.io/hostname": "n2"}) for number in range(2)]
    urgent = sized_pod("urgent", cpu=10, priority=1)
    state.nodes[1]["status"]["allocatable"]["pods"] = "2"
    prediction = predict_pods(state, *crowd, urgent)
    assert prediction.placements[-1].victims == (Victim("default/there", 0, "n2"),)
    assert "node n2 would exceed its pod limit of 2, which the kestrel profile does not enforce" in format_warnings(
        prediction.warnings
    )


def test_unsupported_anti_affinity_matters_only_for_pods_it_selects():
    loner = on_node(sized_pod("loner", cpu=1, mem=1), "n2")
    selector = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["db"]}]}
    loner["spec"]["affinity"] = {"podAntiAffinity": {REQUIRED: [{"labelSelector": selector, "topologyKey": "rack"}]}}
    database = on_node(sized_pod("db", cpu=6, labels={"app": "db"}), "n1")
    state = state_of([node("n1"), node("n2", 8)], loner, database)
    assert warnings_of(state, sized_pod("p", cpu=1, mem=1)) == []
    selected = sized_pod("p", cpu=1, mem=1, labels={"app": "db"})
    with pytest.raises(PreviewError, match=r"^pod default/loner on node n2: spec\.affinity\.podAntiAffinity"):
        load_kestrel(state, [CandidatePod(selected)])


def test_anti_affinity_shorthand_separates_pods():
    operations = [node("n1"), node("n2"), pod("a", app="x", apart=[term("node", app="x")]), pod("b", app="x")]
    assert nodes_of(preview_operations(operations)) == ["n1", "n2"]


def test_preview_shows_evicted_pod_as_pending():
    low = sized_pod("low", cpu=3)
    high = sized_pod("high", cpu=3, priority=10)
    first, second = placements(state_of([node("n1", 4)]), low, high)
    assert (first.node, first.score, first.note) == ("", None, "evicted from n1 for default/high, now pending")
    assert first.message == "Preempted by default/high on node n1"
    assert second.node == "n1"


def test_preview_shows_evicted_pod_on_its_new_node():
    low = sized_pod("low", cpu=3)
    high = sized_pod("high", cpu=4, priority=10, selector={"kubernetes.io/hostname": "n1"})
    first, _ = placements(state_of([node("n1", 4), node("n2", 3)]), low, high)
    assert (first.node, first.note) == ("n2", "evicted from n1 for default/high")
    assert first.message == "Successfully assigned default/low to n2"


def test_priority_class_resolves_priority_of_existing_pod():
    existing = {**objects.pod("old", namespace="default", requests={"cpu": "3"}), "status": {"phase": "Running"}}
    existing["spec"] |= {"nodeName": "n1", "priorityClassName": "low"}
    candidate = sized_pod("new", cpu=3000, priority=5)
    state = state_of([node("n1", 4000)], existing)
    assert "unknown PriorityClass 'low'; the node is excluded" in format_warnings(load_kestrel(state, []).warnings)[-1]
    state = replace(state, objects={"PriorityClass": [{"metadata": {"name": "low"}, "value": 4}]})
    assert choose_node(state, candidate) == "n1"
    assert choose_node(state, sized_pod("new", cpu=3000, priority=4)) == ""


def test_unready_nodes_warn():
    unready = node_object("n1", {"cpu": 4000, "mem": 4096, "zone": "z"})
    unready["status"]["conditions"] = [{"type": "Ready", "status": "Unknown"}]
    warnings = warnings_of(ClusterState([unready], [sized_pod("w", cpu=1000)]))
    assert "for n1, Kestrel ignores that the node is not Ready, because it checks only taints" in warnings
    unready["spec"] = {"taints": [{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}]}
    assert warnings_of(ClusterState([unready], [])) == []
