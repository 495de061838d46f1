"""Check that the scan, ranking and vectorized strategies agree and stay within their limits."""

import ast
import inspect
import random
import textwrap
from collections import Counter

import pytest

from kube32_sim.kestrel import columns, filters, ranking, selection
from kube32_sim.kestrel.filters import REASON_NODE_NAME, REASON_NODE_SELECTOR, evaluate_node, format_fit_error
from kube32_sim.kestrel.models import Node, NodeRule, Request, ResourceCheck, Taint, Toleration
from kube32_sim.kestrel.nodes import NodeTable
from kube32_sim.kestrel.policies import KESTREL
from kube32_sim.kestrel.score import build_rank_key
from kube32_sim.kestrel.selection import NodePicker
from kube32_sim.scheduler.kube32.model import KUBE32, NOT_READY, UNSCHEDULABLE
from kube32_sim.scheduler.kubernetes.constraints import parse_node_term
from tests.support.seeds import seeds

ON_SSD = parse_node_term({"matchExpressions": [{"key": "disk", "operator": "In", "values": ["ssd"]}]})
SCAN, RANKED, VECTORIZED = (10**9, 10**9), (0, 10**9), (0, 0)
ALL_STRATEGIES = pytest.mark.parametrize("strategy", [SCAN, RANKED, VECTORIZED], ids=["scan", "ranked", "vectorized"])


@pytest.fixture
def use_strategy(monkeypatch):
    """A function that sets the thresholds which select a NodePicker strategy."""

    def use_strategy(strategy):
        monkeypatch.setattr(selection, "MAX_SCAN_NODES", strategy[0])
        monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", strategy[1])
        monkeypatch.setattr(selection, "is_numpy_loaded", lambda: False)

    return use_strategy


def naive_results(table, request):
    results = {name: evaluate_node(table.policy, request, node) for name, node in table.nodes.items()}
    ranked = sorted(build_rank_key(name, value) for name, value in results.items() if not isinstance(value, str))
    best, second = [(key[1], -key[0]) if key else None for key in (*ranked, None, None)[:2]]
    tied = sorted(name for name, value in results.items() if best and value == best[1])
    return best, second, tied, Counter(value for value in results.values() if isinstance(value, str))


def picker_results(picker, request):
    best = picker.choose(request)
    if best is None:
        return None, None, [], picker.count_rejections(request)
    second = picker.get_runner_up()
    named = None if second is None else (second[1], second[0])
    return (
        (best[1].name, best[0]),
        named,
        picker.list_nodes_with_score(request, best[0]),
        picker.count_rejections(request),
    )


class RandomNodes:
    """A node table with random additions, updates and removals."""

    def __init__(self, seed, policy):
        self.rng = random.Random(seed)
        self.table = NodeTable(policy)
        self.large = self.rng.random() < 0.3

    def amounts(self, maximum):
        return tuple(self.rng.randrange(-1, maximum) for _ in self.table.policy.fitted)

    def change(self):
        rng, name = self.rng, f"n{self.rng.randrange(25)}"
        node = self.table.nodes.get(name)
        roll = rng.random()
        if node is not None and roll < 0.1:
            self.table.drop(name)
        elif node is not None and roll < 0.6:
            rng.choice((self.table.reserve, self.table.release))(node, self.amounts(3))
        else:
            taints = (Taint("hw", "gpu", "NoSchedule"),) if rng.random() < 0.3 else ()
            unschedulable = "node(s) were not ready" if rng.random() < 0.15 else ""
            labels = {"disk": rng.choice(("ssd", "hdd"))}
            scale = 2**60 if self.large and rng.random() < 0.2 else 1
            free = tuple(amount * scale for amount in self.amounts(30))
            self.table.put(Node(name, "z", labels, taints, self.amounts(30), free, unschedulable, self.amounts(30)))

    def request(self):
        rng = self.rng
        amounts = tuple(rng.randrange(4) for _ in self.table.policy.fitted)
        if self.large and rng.random() < 0.1:
            amounts = (2**70, *amounts[1:])
        checks = tuple(
            ResourceCheck(index, minimum, f"Insufficient {index}") for index, minimum in enumerate(amounts) if minimum
        )
        selector = (("disk", rng.choice(("ssd", "tape"))),) if rng.random() < 0.4 else ()
        tolerations = (Toleration("", "Exists", "", ""),) if rng.random() < 0.5 else ()
        rules = (NodeRule((ON_SSD,), "node(s) had no SSD"),) if rng.random() < 0.3 else ()
        return Request(amounts, checks, selector, tolerations, "n3" if rng.random() < 0.1 else "", rules)


@ALL_STRATEGIES
@pytest.mark.parametrize("policy", [KESTREL, KUBE32], ids=lambda policy: policy.name)
@pytest.mark.parametrize("seed", seeds(range(15)))
def test_every_strategy_matches_naive_evaluation(seed, policy, strategy, use_strategy):
    use_strategy(strategy)
    nodes = RandomNodes(seed, policy)
    picker = NodePicker(nodes.table)
    requests = [nodes.request() for _ in range(6)]
    for _ in range(150):
        nodes.change()
        request = nodes.rng.choice(requests)
        assert picker_results(picker, request) == naive_results(nodes.table, request)


def list_results(function, statement):
    """Return the expressions of a function's `return` or `yield` statements, in source order."""
    nodes = ast.walk(ast.parse(textwrap.dedent(inspect.getsource(function))))
    return sorted((node.value for node in nodes if isinstance(node, statement)), key=lambda value: value.lineno)


def test_scan_and_columns_have_the_same_filters_in_the_same_order():
    """Random inputs cannot trigger a filter that they know nothing about, so compare the sources."""
    scanned = [ast.unparse(reason) for reason in list_results(filters.find_static_rejection_reason, ast.Return)]
    vectorized = [
        ast.unparse(pair.elts[0]) for pair in list_results(columns.NodeColumns._run_static_filters, ast.Yield)
    ]
    assert scanned == ["node.unschedulable_reason", *vectorized, "''"], "add each filter to filters.py and columns.py"


@pytest.mark.parametrize("reason", [name for name in vars(filters) if name.startswith("REASON_")])
def test_random_inputs_trigger_every_filter_in_the_columns(reason):
    reasons = Counter()
    for policy in (KESTREL, KUBE32):
        nodes = RandomNodes(0, policy)
        vectorized = columns.NodeColumns(nodes.table)
        for _ in range(100):
            nodes.change()
            vectorized.refresh()
            reasons += vectorized.count_rejections(nodes.request())
    assert getattr(filters, reason) in reasons, "add the filter to columns.py, and make RandomNodes trigger it"


def table_of(count, policy=KESTREL):
    table = NodeTable(policy)
    for number in range(count):
        table.put(Node(f"n{number:04}", "z", {}, (), (1000, 1000), (1000, 1000)))
    return table


def request_for(cpu, mem):
    return Request(
        (cpu, mem), (ResourceCheck(0, cpu, "Insufficient cpu"), ResourceCheck(1, mem, "Insufficient memory"))
    )


def place(table, picker, request):
    _, node = picker.choose(request)
    table.reserve(node, request.amounts)
    return node.name


def test_numpy_is_used_only_after_evaluation_threshold(monkeypatch):
    monkeypatch.setattr(selection, "is_numpy_loaded", lambda: False)
    monkeypatch.setattr(selection, "NUMPY_IMPORT_THRESHOLD", 1000)
    table = table_of(selection.VECTOR_OVERHEAD + 100)
    picker = NodePicker(table)
    for number in range(9):
        place(table, picker, request_for(1, number))
    assert picker._columns is None
    place(table, picker, request_for(2, 2))
    assert isinstance(picker._columns, columns.NodeColumns)


def test_vectorized_strategy_evaluates_no_single_nodes(monkeypatch, use_strategy):
    use_strategy(VECTORIZED)
    table = table_of(200)
    picker, count = NodePicker(table), [0]
    for module in (selection, ranking):
        monkeypatch.setattr(module, "evaluate_node", lambda *_: count.__setitem__(0, count[0] + 1))
    assert {place(table, picker, request_for(200, number)) for number in range(100)} == {f"n{i:04}" for i in range(100)}
    assert count == [0]


def test_ranking_cache_is_limited(use_strategy):
    use_strategy(RANKED)
    table = table_of(3)
    picker = NodePicker(table)
    for number in range(3000):
        for _ in range(4):
            picker.choose(request_for(0, number))
    ranked = [stats for stats in picker._stats.values() if stats.ranking is not None]
    assert 0 < len(ranked) <= selection.MAX_RANKINGS
    assert len(picker._stats) <= selection.MAX_TRACKED_REQUESTS


def test_lagging_ranking_is_discarded(use_strategy):
    use_strategy(RANKED)
    table = table_of(3)
    picker = NodePicker(table)
    for _ in range(5):
        assert place(table, picker, request_for(0, 0)) == "n0000"
    ranked = picker._stats[request_for(0, 0)].ranking
    for _ in range(selection.MAX_RANKING_LAG + 1):
        table.reserve(table.nodes["n0000"], (1, 0))
    assert picker.choose(request_for(0, 0))[1].name == "n0001"
    assert picker._stats[request_for(0, 0)].ranking is not ranked


def test_ranking_rebuilds_after_journal_is_trimmed():
    table = table_of(2)
    cached = ranking.Ranking(table, request_for(1, 1))
    assert cached.get_best()[1].name == "n0000"
    for _ in range(5000):
        table.reserve(table.nodes["n0000"], (0, 0))
    table.reserve(table.nodes["n0000"], (1000, 0))
    assert cached.get_best()[1].name == "n0001"
    assert cached.count_rejections() == {"Insufficient cpu": 1}


def test_ranking_discards_outdated_scores():
    table = table_of(2)
    cached = ranking.Ranking(table, request_for(1, 1))
    for _ in range(200):
        for change in (table.reserve, table.release):
            change(table.nodes["n0001"], (500, 0))
            assert cached.count_rejections() == {}
    assert len(cached._heap) < 100


def test_requests_that_never_repeat_do_not_fill_the_caches(use_strategy):
    use_strategy(RANKED)
    table = table_of(3)
    picker, vectorized = NodePicker(table), columns.NodeColumns(table)
    vectorized.refresh()
    for number in range(3000):
        picker.choose(request_for(0, number))
        vectorized.compute_static_feasibility_mask(request_for(1, 1)._replace(selector=(("disk", str(number)),)))
    assert len(picker._stats) <= selection.MAX_TRACKED_REQUESTS
    assert len(vectorized._static_masks) <= columns.MAX_CACHED_MASKS
    assert len(vectorized._label_masks) <= columns.MAX_CACHED_MASKS


@ALL_STRATEGIES
def test_node_name_is_checked_before_the_selector(strategy, use_strategy):
    use_strategy(strategy)
    request = request_for(1, 1)._replace(node_name="n0001", selector=(("disk", "ssd"),))
    assert NodePicker(table_of(200)).count_rejections(request) == {REASON_NODE_NAME: 199, REASON_NODE_SELECTOR: 1}


def test_fit_error_matches_kube_scheduler_format():
    reasons = Counter({REASON_NODE_SELECTOR: 1, "Insufficient esp32.io/psram": 1, NOT_READY: 0})
    assert format_fit_error(reasons, 2) == (
        "0/2 nodes are available: 1 Insufficient esp32.io/psram, 1 node(s) didn't match Pod's node affinity/selector."
    )
    assert format_fit_error(Counter({UNSCHEDULABLE: 2, "Insufficient memory": 10}), 12) == (
        "0/12 nodes are available: 10 Insufficient memory, 2 node(s) were unschedulable."
    )
    assert format_fit_error(Counter(), 0) == "no nodes available to schedule pods"
