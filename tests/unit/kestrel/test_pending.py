"""Tests of retrying pending pods. test_against_reference.py compares the results."""

import random

import pytest

from kube32_sim.kestrel import run
from kube32_sim.kestrel.cluster import Cluster
from tests.unit.kestrel import reference


def test_retry_attempts_only_the_pods_that_the_freed_room_can_take(monkeypatch):
    operations = [["add_node", f"n{node}", {"cpu": 100, "mem": 100, "zone": "a"}] for node in range(50)]
    operations += [["submit", f"low{pod}", {"requests": {"cpu": 100, "mem": 1 + pod}}] for pod in range(50)]
    urgent = {"requests": {"cpu": 100, "mem": 1}, "priority": 1}
    operations += [["submit", f"urgent{pod}", urgent] for pod in range(50)]
    operations += [["retry_pending"]]
    attempts = []
    find_best_node = Cluster.find_best_node
    monkeypatch.setattr(Cluster, "find_best_node", lambda self, pod: attempts.append(pod) or find_best_node(self, pod))
    run(operations)
    before = len(attempts)
    attempts.clear()
    results = run([*operations, ["delete_pod", "urgent0"], ["retry_pending"]])
    assert results[-1] == [["low0", "n0"]]
    assert len(attempts) - before == 1


@pytest.mark.parametrize("seed", range(60))
def test_retries_among_related_pods_match_the_reference(seed):
    rng = random.Random(seed)

    def build_terms(probability):
        term = {"match": {"app": rng.choice("abc")}, "topology": rng.choice(("node", "zone"))}
        return [term] if rng.random() < probability else []

    specs = [
        {
            "requests": {"cpu": rng.randint(0, 2), "mem": 1},
            "labels": {"app": rng.choice("abc")},
            "affinity": {"pod_affinity": build_terms(0.5), "pod_anti_affinity": build_terms(0.3)},
        }
        for _ in range(6)
    ]
    operations = [["add_node", f"n{node}", {"cpu": 6, "mem": 6, "zone": f"z{node % 2}"}] for node in range(4)]
    for _ in range(150):
        low, urgent = f"low{rng.randrange(30)}", f"urgent{rng.randrange(4)}"
        choices = [
            ["submit", low, rng.choice(specs)],
            ["submit", urgent, {"requests": {"cpu": 1, "mem": rng.randint(4, 6)}, "priority": 1}],
            ["delete_pod", low],
            ["delete_pod", urgent],
            ["retry_pending"],
        ]
        operations += rng.choices(choices, weights=(6, 3, 1, 2, 3))
    assert run(operations) == reference.run(operations)
