"""Test the invariants, policy switches and preemption cost of Kestrel's cluster state."""

import random
from dataclasses import replace

import pytest

from kube32_sim.kestrel import candidates, columns, preemption, run, selection
from kube32_sim.kestrel.cluster import Cluster
from kube32_sim.kestrel.generator import generate_nodes, generate_pods, parse_node_params, parse_pod_params
from kube32_sim.kestrel.models import Node, PodSpec, Term, build_request
from kube32_sim.kestrel.policies import KESTREL
from tests.support.seeds import seeds
from tests.unit.kestrel.reference import run as plain

WEB_LABELS = (("app", "web"),)


def cluster_of(count, *, policy=KESTREL, cpu=10, zones=3):
    cluster = Cluster(policy)
    for node in generate_nodes(
        parse_node_params({"prefix": "n", "count": count, "zones": zones, "cpu": cpu, "mem": cpu})
    ):
        cluster.add_node(node)
    return cluster


def spec(cpu, priority=0, **fields):
    return PodSpec(build_request((cpu, cpu)), priority, **fields)


def assert_consistent(cluster):
    """Recompute the incrementally maintained state from the pods, and assert that it matches."""
    used = {name: [0, 0] for name in cluster.table.nodes}
    for pod in cluster.pods.values():
        if pod.node is None:
            assert pod in cluster.list_pending()
            continue
        assert cluster.get_pods_on_node(pod.node.name)[pod.name] is pod
        for index, amount in enumerate(pod.spec.request.amounts):
            used[pod.node.name][index] += amount
    for name, node in cluster.table.nodes.items():
        assert node.free == tuple(have - taken for have, taken in zip(node.capacity, used[name], strict=True))
        bound_pods = cluster.get_pods_on_node(name).values()
        assert sorted(
            bound_pods, key=lambda pod: (pod.spec.priority, -pod.seq)
        ) == cluster._bindings.list_pods_in_victim_order(name)
    hosts = {}
    for pod in cluster.pods.values():
        if pod.node is not None:
            counts = hosts.setdefault(pod.spec.labels, {}).setdefault(pod.node.zone, {})
            counts[pod.node.name] = counts.get(pod.node.name, 0) + 1
    for labels, label_set in cluster.affinity._label_sets.items():
        assert label_set.counts.zones == hosts.get(labels, {})
        assert label_set.counts.total == sum(n for counts in hosts.get(labels, {}).values() for n in counts.values())


@pytest.mark.parametrize("seed", seeds(range(6)))
def test_incremental_state_matches_recomputation(seed):
    rng = random.Random(seed)
    cluster = cluster_of(rng.choice((5, 20)), cpu=2500)
    params = {"prefix": "p", "count": 150, "seed": seed, "groups": 6, "cpu": 900, "mem": 900, "priorities": [0, 1, 2]}
    for name, pod_spec in generate_pods(parse_pod_params(params)):
        cluster.submit(name, pod_spec)
        if rng.random() < 0.2:
            cluster.delete(cluster.pods[rng.choice(list(cluster.pods))])
        if rng.random() < 0.05:
            cluster.retry_pending()
        assert_consistent(cluster)


def test_submit_returns_victims():
    cluster = cluster_of(2)
    assert cluster.submit("low", spec(6)).victims == ()
    cluster.submit("mid", spec(10, 1))
    bound = cluster.submit("high", spec(10, 2))
    assert (bound.node.name, [(victim.name, victim.node) for victim in bound.victims]) == ("n-0", [("low", None)])
    assert cluster.submit("none", spec(10, 2, preempts=False)) is None
    assert "none" not in cluster.pods


def test_bound_pods_use_resources_and_can_be_preempted():
    cluster = cluster_of(1)
    cluster.submit("old", spec(6))
    assert_consistent(cluster)
    assert cluster.submit("new", spec(5)) is None
    assert [victim.name for victim in cluster.submit("high", spec(5, 1)).victims] == ["old"]
    assert cluster.log == ["bind old n-0", "evict old n-0 for high", "bind high n-0", "pending old"]


def test_policy_can_disable_preemption():
    cluster = cluster_of(1, policy=replace(KESTREL, preemption=False))
    cluster.submit("low", spec(10))
    assert cluster.submit("high", spec(10, 5)) is None


def test_policy_can_disable_affinity():
    apart = {"labels": WEB_LABELS, "anti_terms": (Term(WEB_LABELS, "zone"),)}
    cluster = cluster_of(1, policy=replace(KESTREL, affinity=False))
    assert [cluster.submit(name, spec(1, **apart)) is not None for name in "ab"] == [True, True]
    strict = cluster_of(1)
    assert [strict.submit(name, spec(1, **apart)) is not None for name in "ab"] == [True, False]


@pytest.fixture
def evaluated_nodes(monkeypatch):
    """The names of the nodes that preemption evaluates exactly."""
    names = []

    def record_calls(method):
        return lambda self, pod, name: names.append(name) or method(self, pod, name)

    evaluator = preemption.PreemptionEvaluator
    for method in (evaluator._select_victims_by_requests, evaluator._select_victims_with_affinity):
        monkeypatch.setattr(evaluator, method.__name__, record_calls(method))
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", 0)
    return names


def full_cluster(count, cpu=10, **fields):
    cluster = cluster_of(count, cpu=cpu)
    for number in range(count):
        assert cluster.submit(f"low-{number}", spec(cpu, **fields)) is not None
    return cluster


@pytest.mark.parametrize("anti_terms", [(), (Term(WEB_LABELS, "node"),)], ids=["plain", "anti-affinity"])
def test_preemption_evaluates_only_best_node(evaluated_nodes, anti_terms):
    cluster = full_cluster(40, labels=WEB_LABELS, anti_terms=anti_terms)
    assert cluster.submit("high", spec(10, 1, labels=WEB_LABELS, anti_terms=anti_terms)).node.name == "n-0"
    assert evaluated_nodes == ["n-0"]


def test_preemption_prunes_candidates_despite_crowded_node(evaluated_nodes, monkeypatch):
    monkeypatch.setattr(candidates, "MAX_CELLS", 200)
    cluster = full_cluster(40)
    cluster.add_node(Node("crowded", "zone-0", {}, (), (300, 300), (300, 300)))
    for number in range(300):
        cluster.submit(f"tiny-{number}", spec(1))
    assert cluster.submit("high", spec(10, 1)).node.name == "n-0"
    assert len(evaluated_nodes) <= 2


def test_crowded_node_does_not_grow_the_candidate_index_beyond_its_limit(monkeypatch):
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", 0)
    monkeypatch.setattr(candidates, "MAX_CELLS", 400)
    cluster = full_cluster(39)
    cluster.add_node(Node("crowded", "zone-0", {}, (), (30, 30), (30, 30)))
    for number in range(30):
        cluster.submit(f"tiny-{number}", spec(1))
    index = candidates.CandidateIndex(cluster._bindings, cluster.picker.get_columns(spec(1).request))
    index._refresh()
    assert index._priority.shape == (40, 10)


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", seeds(range(40)))
def test_small_cache_limits_do_not_change_results(seed, monkeypatch):
    rng = random.Random(seed)
    for module, name, values in (
        (candidates, "MAX_CELLS", (20, 60, 2**22)),
        (selection, "MAX_SCAN_NODES", (0, 3)),
        (selection, "NUMPY_IMPORT_THRESHOLD", (0, 10**9)),
        (selection, "MAX_RANKING_LAG", (0, 16)),
        (selection, "MAX_TRACKED_REQUESTS", (2, 1024)),
        (selection, "MAX_RANKING_ENTRIES", (10, 10**6)),
    ):
        monkeypatch.setattr(module, name, rng.choice(values))
    monkeypatch.setattr("kube32_sim.kestrel.nodes.JOURNAL_SLACK", rng.choice((2, 10, 1024)))
    monkeypatch.setattr("kube32_sim.kestrel.columns.MAX_CACHED_MASKS", rng.choice((1, 512)))
    monkeypatch.setattr("kube32_sim.kestrel.columns.MAX_SAFE_AMOUNT", rng.choice((12, 2**54)))
    bulk = {"count": 60, "groups": 5, "cpu": 7, "mem": 7, "priorities": [0, 1, 3]}
    operations = [["bulk_nodes", {"prefix": "n", "count": 15, "zones": 4, "cpu": 14, "mem": 15}]]
    for number in range(3):
        operations.append(["bulk_submit", {"prefix": f"p{number}", "seed": seed * 3 + number, **bulk}])
        equal = {"requests": {"cpu": 1, "mem": number}, "selector": {"disk": "ssd"} if number == 1 else {}}
        operations.append(["add_node", f"odd-{number}", {"cpu": 30, "mem": 9, "zone": "z", "labels": {"disk": "ssd"}}])
        operations += [["submit", f"e{number}-{index}", equal] for index in range(30)]
        operations += [["delete_pod", f"e{number}-{rng.randrange(30)}"] for _ in range(10)]
        operations += [["retry_pending"], ["pending"]]
    operations.append(["events", 10**6])
    assert run(operations) == plain(operations)


@pytest.mark.parametrize("seed", seeds(range(25)))
def test_interleaved_node_additions_match_reference(seed, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(selection, "MAX_SCAN_NODES", 0)
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", 0)
    monkeypatch.setattr("kube32_sim.kestrel.columns.MAX_INSERTED_ROWS", rng.choice((1, 8)))
    names = [f"n{number}" for number in range(60)]
    rng.shuffle(names)
    operations = []
    for step in range(50):
        for name in [names.pop() for _ in range(min(len(names), rng.choice((0, 0, 1, 1, 2, 12))))]:
            size = rng.choice((8, 12, 2**60 if rng.random() < 0.1 else 9))
            taints = [{"key": "t", "effect": "NoSchedule"}] if rng.random() < 0.3 else []
            labels = {"disk": rng.choice(("ssd", "hdd"))}
            node = {"cpu": size, "mem": size, "zone": rng.choice("abc"), "labels": labels, "taints": taints}
            operations.append(["add_node", name, node])
        for number in range(rng.randrange(4)):
            app = {"app": rng.choice("xy")}
            pod_spec = {"requests": {"cpu": rng.randrange(6), "mem": rng.randrange(6)}, "labels": app}
            pod_spec["priority"] = rng.randrange(3)
            if rng.random() < 0.4:
                pod_spec["selector"] = {"disk": "ssd"}
            if rng.random() < 0.4:
                pod_spec["tolerations"] = [{"operator": "Exists"}]
            if rng.random() < 0.5:
                kind = rng.choice(("pod_affinity", "pod_anti_affinity"))
                pod_spec["affinity"] = {kind: [{"match": app, "topology": rng.choice(("node", "zone"))}]}
            operations.append(["submit", f"p{step}-{number}", pod_spec])
        if rng.random() < 0.2:
            operations.append(["retry_pending"])
    operations.append(["events", 10**6])
    assert run(operations) == plain(operations)


def test_adding_node_does_not_rebuild_indexes(monkeypatch):
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", 0)
    cluster = full_cluster(40)
    assert cluster.submit("high", spec(10, 1)) is not None
    for index_class in (columns.NodeColumns, candidates.CandidateIndex):
        monkeypatch.setattr(index_class, "_build", lambda *_: pytest.fail("the index was rebuilt"))
    for number in range(5):
        cluster.add_node(Node(f"m-{number}", "zone-9", {}, (), (10, 10), (10, 10)))
        assert cluster.submit(f"into-{number}", spec(10)).node.name == f"m-{number}"
        assert cluster.submit(f"high-{number}", spec(10, 1)) is not None


def test_medium_replay_with_preemption_does_not_use_numpy(monkeypatch):
    monkeypatch.setattr(columns, "NodeColumns", lambda _: pytest.fail("the replay was vectorized"))
    nodes = {"prefix": "n", "count": 120, "zones": 4, "cpu": 4000, "mem": 8192}
    pods = {"prefix": "p", "count": 1600, "seed": 3, "groups": 8, "cpu": 1000, "mem": 2000, "priorities": [0, 1, 2]}
    assert run([["bulk_nodes", nodes], ["bulk_submit", pods]])[1]["evictions"] > 100


def test_expensive_preemption_switches_small_cluster_to_numpy(monkeypatch):
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", 40)
    cluster, too_large = full_cluster(40), spec(11, 1)
    assert cluster.picker.get_columns(too_large.request) is None
    assert cluster.submit("high", too_large) is None
    assert cluster.picker.get_columns(too_large.request) is not None
