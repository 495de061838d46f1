"""Test each preemption, requeue and retry rule of the Kestrel contract."""

import pytest

from kube32_sim.kestrel import run
from tests.unit.kestrel.shorthand import UNSCHEDULABLE, last, log, node, placed, pod, term

EVICTED = [node("n"), pod("old", 10), pod("boss", 10, priority=1)]  # leaves `old` pending and `n` full


def test_contract_preemption_example_gives_documented_result():
    operations = [
        node("n1", 4000, 8192),
        pod("old", 2500, 512),
        pod("new", 500, 512),
        node("n2", 1000, 8192, "b", taints=[{"key": "dedicated", "value": "x", "effect": "NoSchedule"}]),
        pod("urgent", 2000, 512, priority=100),
    ]
    assert log(*operations) == [
        "bind old n1",
        "bind new n1",
        "evict old n1 for urgent",
        "bind urgent n1",
        "pending old",
    ]
    assert last(*operations, ["pending"]) == ["old"]
    assert last(*operations, ["where", "old"]) == "pending"
    assert last(*operations, ["node_status", "n1"]) == {"cpu_used": 2500, "mem_used": 1024, "pods": ["new", "urgent"]}


# Eligibility


@pytest.mark.parametrize(
    ("victim_priority", "preemptor_priority", "evicts"),
    [(0, 1, True), (0, 0, False), (1, 0, False), (-2, -1, True), (2**63, 2**63 + 1, True)],
)
def test_only_strictly_lower_priorities_are_evicted(victim_priority, preemptor_priority, evicts):
    operations = [node("n"), pod("p", 10, priority=victim_priority), pod("q", 10, priority=preemptor_priority)]
    assert placed(*operations) == ["n", "n" if evicts else UNSCHEDULABLE]


def test_priority_defaults_to_zero():
    assert placed(node("n"), pod("p", 10, priority=-1), pod("q", 10)) == ["n", "n"]
    assert placed(node("n"), pod("p", 10), pod("q", 10, priority=0)) == ["n", UNSCHEDULABLE]


def test_never_policy_prevents_preemption():
    assert placed(node("n"), pod("p", 10), pod("q", 10, priority=9, preemption="Never")) == ["n", UNSCHEDULABLE]


def test_pod_with_never_policy_can_be_evicted():
    assert placed(node("n"), pod("p", 10, preemption="Never"), pod("q", 10, priority=1)) == ["n", "n"]


def test_preemption_is_skipped_if_a_node_is_feasible():
    operations = [node("a"), node("b", 4), pod("p", 9, 9), pod("q", 4, 9, priority=9)]
    assert log(*operations) == ["bind p a", "bind q b"]


def test_failed_preemption_changes_nothing():
    operations = [node("n"), pod("p", 10, priority=5), pod("low", 10), pod("big", 11, priority=9)]
    assert log(*operations) == ["bind p n"]
    assert last(*operations, ["pending"]) == []
    assert last(*operations, ["node_status", "n"]) == {"cpu_used": 10, "mem_used": 0, "pods": ["p"]}
    assert last(*operations, ["where", "big"]) == "error: no such pod"


# Victim selection


def test_preemption_does_not_override_selector_or_taints():
    operations = [node("n", labels={"a": "b"}, taints=[{"key": "k", "effect": "NoSchedule"}])]
    operations += [pod("p", 10, tolerations=[{"key": "k"}])]
    assert placed(*operations, pod("q", 1, priority=1)) == ["n", UNSCHEDULABLE]
    assert placed(*operations, pod("q", 1, priority=1, tolerations=[{"key": "k"}])) == ["n", "n"]
    mismatched = pod("q", 1, priority=1, tolerations=[{"key": "k"}], selector={"a": "c"})
    assert placed(*operations, mismatched) == ["n", UNSCHEDULABLE]


def test_lowest_priority_pod_is_evicted_first():
    operations = [node("n"), pod("cheap", 5, priority=1), pod("dear", 5, priority=2), pod("boss", 5, priority=9)]
    assert "evict cheap n for boss" in log(*operations)


def test_newest_pod_of_equal_priority_is_evicted_first():
    assert log(node("n"), pod("a", 5), pod("b", 5), pod("boss", 5, priority=1))[2] == "evict b n for boss"


def test_preemption_frees_memory():
    operations = [node("n"), pod("cpu", 9, 1), pod("mem", 1, 9, priority=1), pod("boss", 1, 9, priority=2)]
    assert log(*operations)[2:] == ["evict mem n for boss", "bind boss n", "pending mem"]


@pytest.mark.parametrize("priorities", [(2, 1, 0), (0, 0, 0)])
def test_reprieve_order_is_priority_then_age(priorities):
    # All three are removed. The remaining 3 CPUs fit only one of the two small pods.
    names = [("large", 4), ("older", 3), ("newer", 3)]
    pods = [pod(name, cpu, priority=priority) for (name, cpu), priority in zip(names, priorities, strict=True)]
    operations = [node("n"), *pods, pod("boss", 7, priority=9), ["node_status", "n"]]
    assert last(*operations)["pods"] == ["boss", "older"]


def test_reprieve_prefers_priority_over_age():
    pods = [pod("cheap", 3), pod("large", 4, priority=2), pod("dear", 3, priority=1)]
    assert last(node("n"), *pods, pod("boss", 7, priority=9), ["node_status", "n"])["pods"] == ["boss", "dear"]


def test_reprieved_pods_consume_remaining_capacity():
    # Removing the small pods is not enough. Once `large` is removed, one or both can be reprieved.
    pods = [pod("large", 6), pod("s1", 2), pod("s2", 2)]
    assert last(node("n"), *pods, pod("boss", 5, priority=1), ["node_status", "n"])["pods"] == ["boss", "s1", "s2"]
    assert last(node("n"), *pods, pod("boss", 7, priority=1), ["node_status", "n"])["pods"] == ["boss", "s1"]


def test_pods_with_conflicting_anti_affinity_are_evicted():
    setup = [node("n"), pod("p", app="x"), pod("q", app="y")]
    assert log(*setup, pod("boss", priority=1, apart=[term("node", app="x")]))[2] == "evict p n for boss"
    setup = [node("n"), pod("p", apart=[term("zone", app="z")]), pod("q", app="y")]
    assert log(*setup, pod("boss", priority=1, app="z"))[2] == "evict p n for boss"


def test_victims_come_from_a_single_node():
    setup = [node("a1"), node("a2"), pod("p", app="x"), pod("f", 10), pod("g", 9)]
    assert placed(*setup) == ["a1", "a2", "a1"]
    preemptor = pod("boss", 10, priority=1, apart=[term("zone", app="x")])
    assert log(*setup, preemptor)[3:5] == ["evict p a1 for boss", "evict g a1 for boss"]
    guarded = [node("a1"), node("a2"), pod("p", app="x", priority=5), pod("f", 10)]
    assert placed(*guarded, preemptor)[-1] == UNSCHEDULABLE


def test_victim_removal_stops_once_pod_fits():
    # Removing the database as well would make the pod that needs it infeasible.
    near = pod("needs", 8, priority=1, near=[term("node", app="db")])
    assert log(node("n"), pod("db", app="db"), pod("f", 8), near)[2:4] == ["evict f n for needs", "bind needs n"]


def test_preemption_fails_if_removal_order_breaks_affinity():
    near = pod("needs", 8, priority=1, near=[term("node", app="db")])
    assert placed(node("n"), pod("f", 8), pod("db", app="db"), near) == ["n", "n", UNSCHEDULABLE]


def test_preemption_may_remove_one_of_two_pods_that_satisfy_affinity():
    # `new-db` is removed first, but `old-db` still satisfies the term when `f` has made room.
    setup = [node("n"), pod("old-db", app="db"), pod("f", 8), pod("new-db", app="db")]
    near = pod("needs", 8, priority=1, near=[term("node", app="db")])
    assert log(*setup, near)[3:] == ["evict f n for needs", "bind needs n", "pending f"]


def test_removed_pods_do_not_block_first_replica_exception():
    # With x removed, no pod matches the term, so the exception applies.
    alone = pod("new", 10, app="x", priority=1, near=[term("node", app="x")])
    assert placed(node("n"), pod("x", 10, app="x"), alone) == ["n", "n"]
    elsewhere = [node("n"), node("m", 5, zone="b"), pod("x", 10, app="x"), pod("y", 1, app="x")]
    assert placed(*elsewhere, alone) == ["n", "m", UNSCHEDULABLE]


def test_reprieve_respects_anti_affinity():
    # `small` would fit again, but conflicts with the preemptor.
    setup = [node("n"), pod("large", 9), pod("small", 1, app="x")]
    preemptor = pod("boss", 9, priority=1, apart=[term("node", app="x")])
    assert log(*setup, preemptor)[2:4] == ["evict large n for boss", "evict small n for boss"]


# Node selection


def preempted_node(*operations):
    return placed(*operations, pod("boss", 10, priority=9))[-1]


def test_node_with_lowest_maximum_victim_priority_wins():
    # One victim of priority 2 on a, two of at most 1 on b.
    setup = [node("a"), pod("p", 10, priority=2), node("b"), pod("q", 5, priority=1), pod("r", 5, priority=1)]
    assert preempted_node(*setup) == "b"


def test_fewest_victims_breaks_priority_tie():
    setup = [node("a"), pod("p", 5, priority=1), pod("q", 5, priority=1), node("b"), pod("r", 10, priority=1)]
    assert preempted_node(*setup) == "b"
    setup = [node("a"), pod("p", 5, priority=-3), pod("q", 5, priority=1), node("b"), pod("r", 10, priority=1)]
    assert preempted_node(*setup) == "b"


def test_name_breaks_remaining_tie_regardless_of_score():
    setup = [node("n-9", 90, 90), pod("p", 90), node("n-10"), pod("q", 10)]
    assert preempted_node(*setup) == "n-10"


def test_priorities_beyond_64_bits_are_compared_exactly():
    setup = [node("a"), pod("p", 10, priority=-(2**64)), node("b"), pod("q", 10, priority=-(2**64) - 1)]
    assert preempted_node(*setup) == "b"


# Eviction and requeue


def test_log_order_is_evict_bind_requeue():
    pods = [pod("a", 2, priority=1), pod("b", 3), pod("c", 2, priority=1), pod("d", 3)]
    spare = [node("m", 2, taints=[{"key": "k", "effect": "NoSchedule"}])]
    assert log(node("n"), *pods, *spare, pod("boss", 10, priority=2))[4:] == [
        "evict b n for boss",
        "evict d n for boss",
        "evict a n for boss",
        "evict c n for boss",
        "bind boss n",
        "pending a",
        "pending c",
        "pending b",
        "pending d",
    ]


def test_victims_are_rescheduled():
    operations = [node("n"), pod("a", 5), pod("b", 5), node("m", 9), pod("boss", 10, priority=1)]
    assert log(*operations)[2:] == [
        "evict a n for boss",
        "evict b n for boss",
        "bind boss n",
        "bind a m",
        "pending b",
    ]


def test_rescheduling_victims_considers_preemptor_affinity():
    only = {"labels": {"only": "n"}}
    preemptor = pod("boss", 10, app="boss", priority=1, selector={"only": "n"})
    # Without the preemptor, the first-replica exception would send the victim to b1.
    friend = pod("p", 6, app="boss", near=[term("zone", app="boss")])
    others = [node("a2", 6), node("b1", zone="b")]
    assert log(node("n", **only), friend, *others, preemptor)[-1] == "bind p a2"
    repelled = pod("p", 6, apart=[term("zone", app="boss")])
    others = [node("a2"), node("b1", 6, zone="b")]
    assert log(node("n", **only), repelled, *others, preemptor)[-1] == "bind p b1"


def test_victim_satisfies_affinity_only_after_rebinding():
    only, preemptor = {"labels": {"only": "n"}}, pod("boss", 10, priority=2, selector={"only": "n"})
    # a is rescheduled first, while b is still unbound.
    needing = [node("n", **only), pod("b", 5, app="b"), pod("a", 5, priority=1, near=[term("zone", app="b")])]
    assert log(*needing, node("m"), preemptor)[-2:] == ["pending a", "bind b m"]
    needed = [node("n", **only), pod("a", 5, priority=1, app="a"), pod("b", 5, near=[term("zone", app="a")])]
    assert log(*needed, node("m"), preemptor)[-2:] == ["bind a m", "bind b m"]


def test_victims_do_not_preempt():
    setup = [node("n", labels={"only": "n"}), pod("middle", 10, priority=5), node("m"), pod("low", 10)]
    assert placed(*setup) == ["n", "m"]
    assert log(*setup, pod("boss", 10, priority=9, selector={"only": "n"}))[2:] == [
        "evict middle n for boss",
        "bind boss n",
        "pending middle",
    ]


def test_victim_keeps_original_sequence_number():
    # a is rebound after b, but b still counts as newer.
    evicted = [node("n", 4), pod("a", 2), pod("boss", 4, priority=5), node("m", 4), pod("b", 2), ["retry_pending"]]
    assert log(*evicted, pod("next", 2, priority=5))[-3:] == [
        "evict b m for next",
        "bind next m",
        "pending b",
    ]


def test_reused_name_gets_new_sequence_number():
    operations = [node("n"), pod("a", 5), pod("b", 5), ["delete_pod", "a"], pod("a", 5), pod("boss", 5, priority=1)]
    assert "evict a n for boss" in log(*operations)


def test_preemptor_gets_next_sequence_number():
    operations = [node("n"), pod("a", 10), pod("boss", 5, priority=1), pod("later", 5, priority=1)]
    assert "evict later n for top" in log(*operations, pod("top", 5, priority=2))


# Pending pods


def test_pending_pods_are_ordered_by_priority_then_seq():
    pods = [pod("a", 3), pod("b", 3, priority=1), pod("c", 3), pod("d", 1, priority=1)]
    assert last(node("n"), *pods, pod("boss", 10, priority=2), ["pending"]) == ["b", "d", "a", "c"]


def test_pending_pod_can_be_queried_and_deleted():
    assert last(*EVICTED, ["where", "old"]) == "pending"
    assert last(*EVICTED, pod("old")) == "error: pod exists"
    assert last(*EVICTED, ["delete_pod", "old"]) is True
    assert last(*EVICTED, ["delete_pod", "old"], ["pending"]) == []
    assert last(*EVICTED, ["delete_pod", "old"], ["where", "old"]) == "error: no such pod"
    assert log(*EVICTED, ["delete_pod", "old"])[-2:] == ["pending old", "delete old"]


@pytest.mark.parametrize(("change", "free_node"), [(node("m"), "m"), (["delete_pod", "boss"], "n")])
def test_pending_pods_are_not_retried_automatically(change, free_node):
    operations = [*EVICTED, change, pod("more", 0)]
    assert last(*operations, ["pending"]) == ["old"]
    assert last(*operations, ["retry_pending"]) == [["old", free_node]]
    assert last(*operations, ["retry_pending"], ["pending"]) == []


def test_retry_binds_in_priority_order_until_full():
    pods = [pod("a", 4), pod("b", 4, priority=1), pod("c", 2)]
    evicted = [node("n"), *pods, pod("boss", 10, priority=2), node("m", 6)]
    assert run([*evicted, ["retry_pending"], ["pending"]])[-2:] == [[["b", "m"], ["c", "m"]], ["a"]]
    assert log(*evicted, ["retry_pending"])[-2:] == ["bind b m", "bind c m"]


def test_retry_considers_affinity_of_earlier_bindings():
    pods = [pod("a", 5, near=[term("node", app="x")], priority=-1), pod("x", 5, app="x")]
    operations = [node("n"), pods[1], pods[0], pod("boss", 10, priority=2), node("m"), ["retry_pending"]]
    assert last(*operations) == [["x", "m"], ["a", "m"]]


def test_failed_retry_logs_nothing():
    assert log(*EVICTED, ["retry_pending"], ["retry_pending"]) == log(*EVICTED)
    assert last(*EVICTED, ["retry_pending"]) == []


def test_a_retry_does_not_preempt():
    operations = [node("n"), pod("old", 10, priority=5), pod("boss", 10, priority=9), ["delete_pod", "boss"]]
    assert run([*operations, pod("low", 10), ["retry_pending"], ["pending"]])[-3:] == ["n", [], ["old"]]


def test_pending_pods_reserve_no_resources():
    operations = [*EVICTED, ["delete_pod", "boss"], pod("p", 10)]
    assert last(*operations) == "n"


def test_an_evicted_pod_can_be_evicted_again():
    again = [["delete_pod", "boss"], ["retry_pending"], pod("boss", 10, priority=1)]
    assert log(*EVICTED, *again)[-4:] == ["bind old n", "evict old n for boss", "bind boss n", "pending old"]
